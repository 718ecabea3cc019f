package schema

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/bodymem"
)

func limits(ctx context.Context) meter { return meter{ctx, new(bodymem.Account), maxMemory} }

func mustCompile(t *testing.T, schema string) *validator {
	t.Helper()
	v, err := newValidator(limits(t.Context()), []byte(schema))
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func problemsOf(t *testing.T, v *validator, body []byte) []string {
	t.Helper()
	problems, err := v.validate(limits(t.Context()), body)
	if err != nil {
		t.Fatal(err)
	}
	return problems
}

// countdown is a context that ends after a number of checks, in place of a deadline in real time.
type countdown struct {
	context.Context
	left    int
	onCheck func(left int)
}

func (c *countdown) Err() error {
	if c.left--; c.onCheck != nil {
		c.onCheck(c.left)
	}
	if c.left < 0 {
		return context.DeadlineExceeded
	}
	return nil
}

func array(item string, n int) string { return "[" + strings.Repeat(item+",", n-1) + item + "]" }

const filter = `"oneOf":[
	{"type":"object","required":["op"],"properties":{"op":{"const":"and"},"args":{"items":{"$ref":"#"}}}},
	{"type":"object","required":["op"],"properties":{"op":{"const":"or"},"args":{"items":{"$ref":"#"}}}},
	{"type":"string"}]`

func nested(leaf string) string {
	return strings.Repeat(`{"op":"or","args":[`, 24) + leaf + strings.Repeat(`]}`, 24)
}

func TestRecursiveOneOfTakesLinearWork(t *testing.T) {
	v := mustCompile(t, "{"+filter+"}")
	for leaf, want := range map[string]bool{`"x"`: false, `7`: true} {
		problems, err := v.validate(limits(&countdown{Context: t.Context(), left: 2000}), []byte(nested(leaf)))
		named := slices.ContainsFunc(problems, func(p string) bool { return strings.HasSuffix(p, "got number, want string") })
		if err != nil || named != want || len(problems) > 0 != want {
			t.Errorf("leaf %s: got %q, %v", leaf, problems, err)
		}
	}
}

func TestValidationStopsAtItsDeadline(t *testing.T) {
	for name, c := range map[string]struct{ schema, body string }{
		"pattern":          {`{"pattern":"(a{1,30}){1,30}b"}`, `"` + strings.Repeat("a", 900_000) + `"`},
		"pattern of names": {`{"patternProperties":{"(a{1,30}){1,30}b":true}}`, `{"` + strings.Repeat("a", 900_000) + `":1}`},
		"no reuse":         {`{"unevaluatedProperties":false,` + filter + `}`, nested("7")},
		"unique items":     {`{"uniqueItems":true}`, "[" + array("1e999", 10_000) + "]"},
		"dynamic reference": {`{"$ref":"list","$defs":{"item":{"$dynamicAnchor":"T",` + filter + `},
			"list":{"$id":"list","$dynamicRef":"#T","$defs":{"any":{"$dynamicAnchor":"T"}}}},"$id":"http://schemas.test/root"}`, nested("7")},
	} {
		v, ctx := mustCompile(t, c.schema), &countdown{Context: t.Context(), left: 300}
		if problems, err := v.validate(limits(ctx), []byte(c.body)); !errors.Is(err, errTimeLimit) || ctx.left != -1 {
			t.Errorf("%s: got %.100q, %v with %d checks left", name, problems, err, ctx.left)
		}
		if _, err := v.validate(limits(t.Context()), []byte("null")); err != nil {
			t.Errorf("%s: the next body: %v", name, err)
		}
	}
}

func TestViolationsTakeBoundedMemory(t *testing.T) {
	const items = 10_000
	v := mustCompile(t, `{"properties":{"a":{"$ref":"#"}},"items":false}`)
	var before, after runtime.MemStats
	ctx := &countdown{Context: t.Context(), left: items, onCheck: func(left int) {
		if stats := map[int]*runtime.MemStats{items - 1: &before, 0: &after}[left]; stats != nil {
			runtime.GC()
			runtime.ReadMemStats(stats)
		}
	}}
	body := strings.Repeat(`{"a":`, 50) + array("1", items) + strings.Repeat("}", 50)
	_, err := v.validate(limits(ctx), []byte(body))
	if grown := int64(after.HeapAlloc) - int64(before.HeapAlloc); !errors.Is(err, errTimeLimit) || grown > 100*items {
		t.Errorf("the heap grew by %d bytes: %v", grown, err)
	}
}

type usedUp struct{}

func (usedUp) Reserve(int64) error { return fault.New(fault.Overloaded, "used up") }
func (usedUp) Release(int64)       {}

func TestValidationStaysWithinItsMemory(t *testing.T) {
	v := mustCompile(t, `{"required":["amount"],"properties":{"tags":{"items":{"type":"string"}}}}`)
	objects := []byte(array(`{"":0}`, 30_000))
	if _, err := v.validate(meter{t.Context(), new(bodymem.Account), 8 << 20}, objects); err == nil || !strings.Contains(err.Error(), "8388608 bytes") {
		t.Errorf("over the limit: %v", err)
	}
	if _, err := v.validate(meter{t.Context(), &bodymem.Account{Budget: usedUp{}}, maxMemory}, objects); !fault.Is(err, fault.Overloaded) {
		t.Errorf("a large body without a budget: %v", err)
	}
	if problems, err := v.validate(meter{t.Context(), &bodymem.Account{Budget: usedUp{}}, maxMemory}, []byte(`{"tags":["a"]}`)); len(problems) != 1 {
		t.Errorf("a small body without a budget: %q, %v", problems, err)
	}
}

func TestOrdinaryLargeBodyIsCheckedOnASmallNode(t *testing.T) {
	v := mustCompile(t, `{"items":{"required":["id"],"properties":{"id":{"type":"integer"},"text":{"pattern":"^[a-z ]+$"}}},"uniqueItems":true}`)
	var body strings.Builder
	for i := 0; body.Len() < 1e6; i++ {
		fmt.Fprintf(&body, `{"id":%d,"role":"user","text":%q},`, i, strings.Repeat("some words ", 15))
	}
	problems, err := v.validate(meter{t.Context(), new(bodymem.Account), 8 << 20}, []byte("["+body.String()+"{}]"))
	if err != nil || len(problems) != 1 {
		t.Errorf("got %q, %v", problems, err)
	}
}

func TestGuardsKeepTheMeaningOfKeywords(t *testing.T) {
	for _, c := range []struct{ schema, valid, invalid string }{
		{`{"uniqueItems":true}`, `[[[],[]],[[[]]],1,"1",{"a":1,"b":2},{"a":2,"b":1},null,false]`, `[{"a":1,"b":[2]},{"b":[2.0],"a":1e0}]`},
		{`{"allOf":[{"properties":{"a":true}}],"unevaluatedProperties":false}`, `{"a":1}`, `{"a":1,"b":1}`},
		{`{"anyOf":[{"prefixItems":[true]}],"unevaluatedItems":false}`, `[1]`, `[1,2]`},
		{`{"if":{"minimum":5},"then":{"multipleOf":5},"not":{"const":10}}`, `15`, `10`},
		{`{"propertyNames":{"pattern":"^a"}}`, `{"ab":1}`, `{"ba":1}`},
		{`{"$ref":"https://json-schema.org/draft/2020-12/schema"}`, `{"items":{"type":"string"}}`, `{"items":{"type":7}}`},
		{`{"$schema":"http://json-schema.org/draft-07/schema#","items":[{"$ref":"#/definitions/n"}],"definitions":{"n":{"type":"null"}}}`, `[null,1]`, `[1]`},
	} {
		v := mustCompile(t, c.schema)
		if valid, invalid := problemsOf(t, v, []byte(c.valid)), problemsOf(t, v, []byte(c.invalid)); len(valid) > 0 || len(invalid) == 0 {
			t.Errorf("%s: got %q and %q", c.schema, valid, invalid)
		}
	}
}

func TestBodyThatWaitsTooLongIsRejectedAndNotAcceptedUnchecked(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		v := mustCompile(t, `{"type": "array"}`)
		v.busy <- struct{}{}
		ctx, cancel := context.WithTimeout(t.Context(), timeLimit)
		defer cancel()
		if _, err := v.validate(limits(ctx), []byte("{}")); !fault.Is(err, fault.Overloaded) {
			t.Errorf("got %v", err)
		}
	})
}
