package schema

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const charges = `{"schema_hash":"v1","request_schemas":{"post /charges":{
	"type":"object","required":["amount"],
	"properties":{"amount":{"type":"integer","minimum":1},"tags":{"items":{"$ref":"#/$defs/tag"}}},"$defs":{"tag":{"type":"string"}}
}}}`

func TestValidate(t *testing.T) {
	s, err := compile(t.Context(), []byte(charges), maxMemory)
	if err != nil {
		t.Fatal(err)
	}
	for body, want := range map[string]string{
		`{"amount":9007199254740993}`: "",
		` {"amount":1e3} `:            "",
		`{"amount":"ten"}`:            "at '/amount': got string, want integer",
		`{"tags":[1]}`:                "at '': missing property 'amount'; at '/tags/0': got number, want string",
		``:                            "the body must be one JSON value: EOF",
		`{"amount":1} {}`:             "the body must be one JSON value: invalid character after top-level value",
		`{"amount":1e999999999}`:      "the body must be one JSON value: a number must have at most 1000 characters and an exponent below 1000, got 1e999999999",
	} {
		if got := strings.Join(problemsOf(t, s.routes["POST /charges"], []byte(body)), "; "); got != want {
			t.Errorf("%s: got %q, want %q", body, got, want)
		}
	}
	if got := problemsOf(t, s.routes["POST /charges"], []byte(`{"tags":[`+strings.Repeat("1,", 100)+`1]}`)); len(got) != maxProblems {
		t.Errorf("%d problems", len(got))
	}
}

func TestUnusableSchemaLeavesOnlyItsRouteUnchecked(t *testing.T) {
	file := filepath.Join(t.TempDir(), "schema.json")
	if err := os.WriteFile(file, []byte("false"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, bad := range []string{`{"$ref":"file://` + file + `"}`, `{"$schema":"file://` + file + `"}`, `{"type":7}`, `{"pattern":"("}`, `7`, `{"minimum":1e999999999}`,
		`{"enum":[` + strings.Repeat("1,", maxSchemaValues) + `1]}`, strings.Repeat(`{"not":`, maxDepth) + `{}` + strings.Repeat(`}`, maxDepth),
		`{"pattern":"(` + strings.Repeat("ab", 1000) + `){1000}"}`, `{"pattern":"` + strings.Repeat("a", maxPatternBytes+1) + `"}`} {
		s, err := compile(t.Context(), []byte(`{"schema_hash":"h","request_schemas":{"POST /bad":`+bad+`,"POST /good":true}}`), maxMemory)
		if err == nil || len(s.routes) != 1 || s.routes["POST /good"] == nil {
			t.Errorf("%s: got %v, %v", bad, s.routes, err)
		}
	}
	if s, err := compile(t.Context(), []byte(`{"request_schemas":{"POST /":true}}`), maxMemory); err == nil || len(s.routes) > 0 {
		t.Errorf("without a hash: got %v, %v", s.routes, err)
	}
}

// No metadata and no body makes the check panic or return an unbounded response.
func FuzzSchemaMetadata(f *testing.F) {
	f.Add([]byte(charges), []byte(`{"amount":1,"tags":["a",2]}`))
	f.Add([]byte(`{"schema_hash":"h","request_schemas":{"PUT":{"$ref":"#"},"GET /":{"multipleOf":0.5,"uniqueItems":true}}}`), []byte(`[1,1.0]`))
	f.Fuzz(func(t *testing.T, metadata, body []byte) {
		s, _ := compile(t.Context(), metadata, maxMemory)
		for route, schema := range s.routes {
			if problems, _ := schema.validate(limits(t.Context()), body); len(problems) > maxProblems || s.hash == "" {
				t.Errorf("%s: %d problems, hash %q", route, len(problems), s.hash)
			}
		}
	})
}
