package schema

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/santhosh-tekuri/jsonschema/v6"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// maxProblems bounds the size of a 422 response.
const maxProblems = 20

// validator validates bodies against one schema. It takes one body at a time, because the library gives its callbacks no way to
// tell two validations apart.
type validator struct {
	root *jsonschema.Schema
	// A result cannot be reused if the schema has unevaluated* keywords or dynamic references.
	annotates, dynamic bool

	busy chan struct{} // a one-slot semaphore that guards the fields below
	meter
	visits int
	held   int // the violations that the unfinished visits have collected
	memo   map[visit][]*jsonschema.ValidationError
}

// newValidator compiles a schema within the limits of m.
func newValidator(m meter, text []byte) (_ *validator, err error) {
	const name = "urn:l8:request"
	defer recoverStop(&err)
	v := &validator{meter: m, busy: make(chan struct{}, 1)}
	v.checkTime()
	if values := v.chargeDecoding(text); values > maxSchemaValues {
		return nil, fmt.Errorf("a schema must have at most %d JSON values, got %d", maxSchemaValues, values)
	}
	doc, err := decode(text)
	if err != nil {
		return nil, err
	}
	c := jsonschema.NewCompiler()
	c.DefaultDraft(jsonschema.Draft2020)
	c.UseLoader(noLoader{})
	c.UseRegexpEngine(v.compilePattern)
	// The compiler calls a vocabulary for each subschema, including one that only a dynamic reference leads to.
	var compiled []*jsonschema.Schema
	c.AssertVocabs()
	c.RegisterVocabulary(&jsonschema.Vocabulary{URL: name, Compile: func(ctx *jsonschema.CompilerContext, _ map[string]any) (jsonschema.SchemaExt, error) {
		v.checkTime()
		compiled = append(compiled, ctx.Enqueue(nil))
		return nil, nil //nolint:nilnil // no keyword is added
	}})
	if err := c.AddResource(name, doc); err != nil {
		return nil, err
	}
	if v.root, err = c.Compile(name); err != nil {
		return nil, err
	}
	done := make(map[*jsonschema.Schema]bool)
	for _, s := range compiled {
		v.install(s, done)
	}
	return v, nil
}

// noLoader replaces the library's default loader, which reads local files.
type noLoader struct{}

func (noLoader) Load(string) (any, error) {
	return nil, errors.New("external references are not loaded")
}

// errBusy rejects a job that has waited too long for its validator, so that a burst cannot get its jobs accepted unchecked.
func errBusy() error {
	return &fault.Error{Kind: fault.Overloaded, Detail: "too many bodies wait for this schema's validation", RetryAfter: time.Second}
}

// validate returns the ways in which body violates the schema, sorted. It returns an error if the limits of m stop the work.
func (v *validator) validate(m meter, body []byte) (problems []string, err error) {
	arrived := time.Now()
	select {
	case v.busy <- struct{}{}:
	case <-m.ctx.Done():
		return nil, errBusy()
	}
	waited := time.Since(arrived)
	defer func() {
		if errors.Is(err, errTimeLimit) && waited > timeLimit/3 { // the body is not what took too long
			err = errBusy()
		}
		v.meter, v.memo = meter{}, nil
		<-v.busy
	}()
	defer recoverStop(&err)
	v.meter, v.held, v.memo = m, 0, make(map[visit][]*jsonschema.ValidationError)
	v.chargeDecoding(body)
	doc, syntaxErr := decode(body)
	if syntaxErr != nil {
		return []string{"the body must be one JSON value: " + syntaxErr.Error()}, nil
	}
	failure := v.root.Validate(doc)
	if failure == nil {
		return nil, nil
	}
	for _, leaf := range deepest(failure) {
		v.checkTime() // a message can quote the whole body
		problems = append(problems, fmt.Sprintf("%.300s", leaf.Error()))
	}
	if len(problems) == 0 {
		return []string{"at '': validation failed"}, nil
	}
	slices.Sort(problems)
	return slices.Compact(problems), nil
}
