package schema

import (
	"encoding/json"
	"errors"
	"hash/maphash"
	"math/big"
	"reflect"
	"slices"

	"github.com/santhosh-tekuri/jsonschema/v6"
	"github.com/santhosh-tekuri/jsonschema/v6/kind"
)

// Estimates of the library's memory.
const (
	frameBytes   = 4 << 10 // the stack for one subschema
	memberBytes  = 100     // one entry of a map
	problemBytes = 300     // one violation, without its path
)

const (
	// memoVisits is the number of visits from which the result for a subschema and a value is worth keeping.
	memoVisits = 64
	// maxHeld is the number of collected violations from which further ones lose their details.
	maxHeld = 200
)

// guard stands in for one subschema, so that the validator gets control before and after each visit of the library. It enforces
// the limits, reduces the library's tree of errors to a short list, and reuses results. Without that reuse, a recursive oneOf takes
// time that is exponential in the depth of the body.
type guard struct {
	*validator
	schema *jsonschema.Schema
}

// visit identifies a subschema and an object or array of the body.
type visit struct {
	schema *jsonschema.Schema
	value  uintptr
}

// install puts a guard in place of s and of its subschemas.
func (v *validator) install(s *jsonschema.Schema, done map[*jsonschema.Schema]bool) {
	if s == nil || done[s] {
		return
	}
	done[s] = true
	v.charge(2 * int(reflect.TypeOf(*s).Size()))
	inner := *s
	if inner.UniqueItems {
		inner.UniqueItems, inner.Extensions = false, []jsonschema.SchemaExt{uniqueItems{&v.meter}}
	}
	v.annotates = v.annotates || s.UnevaluatedProperties != nil || s.UnevaluatedItems != nil
	v.dynamic = v.dynamic || s.DynamicRef != nil || s.RecursiveRef != nil
	for _, field := range reflect.ValueOf(s).Elem().Fields() {
		if field.CanSet() { // the unexported fields resolve dynamic references
			for _, sub := range subschemas(field) {
				v.install(sub, done)
			}
			field.SetZero()
		}
	}
	if inner.DynamicRef != nil {
		v.install(inner.DynamicRef.Ref, done)
	}
	s.Location, s.DynamicAnchor, s.RecursiveAnchor = inner.Location, inner.DynamicAnchor, inner.RecursiveAnchor
	s.Extensions = []jsonschema.SchemaExt{guard{v, &inner}}
}

// subschemas returns the schemas in the value of a keyword.
func subschemas(keyword reflect.Value) (list []*jsonschema.Schema) {
	if s, ok := keyword.Interface().(*jsonschema.Schema); ok {
		return append(list, s)
	}
	if keyword = reflect.ValueOf(keyword.Interface()); keyword.Kind() == reflect.Slice || keyword.Kind() == reflect.Map {
		for _, element := range keyword.Seq2() {
			if s, ok := element.Interface().(*jsonschema.Schema); ok {
				list = append(list, s)
			}
		}
	}
	return list
}

// Validate implements jsonschema.SchemaExt.
func (g guard) Validate(ctx *jsonschema.ValidatorContext, value any) {
	g.checkTime()
	g.visits++
	key, members := visit{schema: g.schema}, 0
	if v := reflect.ValueOf(value); v.Kind() == reflect.Map || v.Kind() == reflect.Slice {
		key.value, members = v.Pointer(), v.Len()
	}
	reusable := members > 0 && !g.annotates && !g.dynamic
	held, visits := g.held, g.visits
	problems, known := g.memo[key]
	if !known {
		problems = g.evaluate(ctx, value, members)
	}
	if reusable && g.visits-visits >= memoVisits {
		g.charge(memberBytes + len(problems)*(problemBytes+16*len(ctx.ValueLocation())))
		g.memo[key] = problems
	}
	switch g.held = held; {
	case problems == nil:
	case len(problems) == 0 || held >= maxHeld:
		ctx.AddErr(errUnlisted)
	default:
		g.held += len(problems)
		ctx.AddErr(&jsonschema.ValidationError{ErrorKind: &kind.Group{}, Causes: problems})
	}
}

// errUnlisted is a violation without details.
var errUnlisted = new(jsonschema.ValidationError)

// evaluate returns the violations of the subschema. The list is nil if there are none, and empty if they have no details.
func (g guard) evaluate(ctx *jsonschema.ValidatorContext, value any, members int) []*jsonschema.ValidationError {
	size := frameBytes
	if g.annotates || g.schema.PropertyNames != nil || g.schema.Extensions != nil {
		size += members * memberBytes
	}
	g.charge(size)
	err := ctx.Validate(g.schema, value, nil)
	g.charge(-size)
	if err == nil {
		return nil
	}
	return deepest(err)
}

// deepest returns up to maxProblems of the specific errors under err, such as "at '/amount': got string, want integer". It prefers
// errors deep in the body, because the others are mostly those of alternatives that the client did not mean. The list is not nil.
func deepest(err error) []*jsonschema.ValidationError {
	root, _ := errors.AsType[*jsonschema.ValidationError](err)
	leaves := appendLeaves(nil, root)
	slices.SortStableFunc(leaves, func(a, b *jsonschema.ValidationError) int { return len(b.InstanceLocation) - len(a.InstanceLocation) })
	list := []*jsonschema.ValidationError{}
	for _, leaf := range leaves {
		if len(list) < maxProblems && !slices.Contains(list, leaf) {
			list = append(list, leaf)
		}
	}
	return list
}

func appendLeaves(list []*jsonschema.ValidationError, e *jsonschema.ValidationError) []*jsonschema.ValidationError {
	if len(e.Causes) == 0 && e.ErrorKind != nil {
		return append(list, e)
	}
	for _, cause := range e.Causes {
		list = appendLeaves(list, cause)
	}
	return list
}

// uniqueItems replaces the library's keyword, which takes quadratic time for items that differ only in their nesting.
type uniqueItems struct{ meter *meter }

// Validate implements jsonschema.SchemaExt.
func (u uniqueItems) Validate(ctx *jsonschema.ValidatorContext, value any) {
	items, _ := value.([]any)
	seed, seen := maphash.MakeSeed(), make(map[uint64]int, len(items))
	for i, item := range items {
		sum := u.hash(seed, item)
		if first, ok := seen[sum]; ok {
			if equal, _ := ctx.Equals(items[first], item); equal {
				ctx.AddError(&kind.UniqueItems{Duplicates: [2]int{first, i}})
				return
			}
		}
		seen[sum] = i
	}
}

func (u uniqueItems) hash(seed maphash.Seed, value any) (sum uint64) {
	u.meter.checkTime()
	switch value := value.(type) {
	case map[string]any:
		for name, member := range value {
			sum += maphash.Comparable(seed, [2]uint64{maphash.String(seed, name), u.hash(seed, member)})
		}
		return maphash.Comparable(seed, [2]uint64{'{', sum})
	case []any:
		for _, item := range value {
			sum = maphash.Comparable(seed, [2]uint64{sum, u.hash(seed, item)})
		}
		return maphash.Comparable(seed, [2]uint64{'[', sum})
	case json.Number:
		exact, _ := new(big.Rat).SetString(string(value))
		return maphash.Comparable(seed, [2]uint64{'0', maphash.String(seed, exact.String())})
	default:
		return maphash.Comparable(seed, value)
	}
}
