package runner

import (
	"os"
	"testing"
	"testing/fstest"
)

func TestOnlyGeminiCLIWithoutSettingsRejectsABaseURL(t *testing.T) {
	dir, empty := t.TempDir(), t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"gemini":                {Mode: 0o700},
		".gemini/settings.json": {Data: []byte(`{"security": {"auth": {"selectedType": "gemini-api-key"}}}`)},
	})
	if err != nil {
		t.Fatal(err)
	}
	for _, tt := range []struct {
		command    []string
		path, home string
		want       bool
	}{
		{[]string{"gemini", "-p", "hello"}, dir, empty, true},
		{[]string{"sh", "-c", "cat a | gemini"}, dir, empty, true},
		{[]string{"npx", "@google/gemini-cli@latest"}, empty, empty, true},
		{[]string{"gemini", "-p", "hello"}, dir, dir, false},
		{[]string{"python", "eval.py", "gemini"}, empty, empty, false},
	} {
		t.Setenv("PATH", tt.path)
		if got := rejectsBaseURL(tt.command, environment{"HOME": tt.home}); got != tt.want {
			t.Errorf("%+v: got %t", tt, got)
		}
	}
}
