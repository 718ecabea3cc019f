package textfile

import (
	"io"
	"strings"
	"testing"
	"testing/iotest"
)

func TestPythonsNumbersBecomeJSON(t *testing.T) {
	for text, want := range map[string]string{
		`[NaN,Infinity,-Infinity,-1]`:   `[null,"Infinity","-Infinity",-1]`,
		`{"NaN":"\" NaN \\","a":NaN}`:   `{"NaN":"\" NaN \\","a":null}`,
		"{\"cut\n[\"NaN\",NaN]":         "{\"cut\n[\"NaN\",null]",
		strings.Repeat("NaN\n", 10_000): strings.Repeat("null\n", 10_000),
	} {
		for _, r := range []io.Reader{strings.NewReader(text), iotest.OneByteReader(strings.NewReader(text))} {
			if got, err := io.ReadAll(FromPython(r)); err != nil || string(got) != want {
				t.Errorf("%.40q: got %.40q, %v", text, got, err)
			}
		}
	}
}
