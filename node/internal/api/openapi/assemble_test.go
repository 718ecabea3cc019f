package openapi

import (
	"strings"
	"testing"
	"testing/fstest"
)

func TestAssemble(t *testing.T) {
	const first = "paths: {/b: {x: &one 1, z: *one}}\ncomponents: {schemas: {B: [true]}}"
	for _, tt := range []struct{ name, second, want string }{
		{
			"shared mappings", "paths: {/a: '2'}\ncomponents: {schemas: {A: 0.5}}",
			`{"paths":{"/b":{"x":1,"z":1},"/a":"2"},"components":{"schemas":{"B":[true],"A":0.5}}}`,
		},
		{"repeated path", "paths: {/b: {w: 1}}", `duplicate object member name "/b"`},
		{"repeated schema", "components: {schemas: {B: {}}}", `duplicate object member name "B"`},
		{"unquoted comma", "info: {title: one, two}", "/info/two has no value"},
		{"syntax error", "info: {", "spec/2.yaml"},
	} {
		out, err := assemble(fstest.MapFS{"spec/1.yaml": {Data: []byte(first)}, "spec/2.yaml": {Data: []byte(tt.second)}})
		got := string(out)
		if err != nil {
			got = err.Error()
		}
		if !strings.Contains(got, tt.want) {
			t.Errorf("%s: got %s, want %s", tt.name, got, tt.want)
		}
	}
}
