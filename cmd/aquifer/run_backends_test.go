//go:build unix

package main

import (
	"bytes"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestRunTakesTheKeysOfBackendsFromEachCommand(t *testing.T) {
	w := newRunWorld(t)
	provider := httptest.NewServer(http.HandlerFunc(func(out http.ResponseWriter, r *http.Request) {
		fmt.Fprint(out, r.URL.Path, " ", strings.ToLower(r.Header.Get("Authorization"))) // the node would mask the key itself
	}))
	defer provider.Close()
	write := func(name, text string) string {
		path := filepath.Join(w.dir, name)
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		return path
	}
	write("key", "FROM-A-FILE\n")
	fromEnv := write("env.yaml", "routes: {openai: {url: '"+provider.URL+"', api_key_env: TEAM_KEY}}")
	fromFile := write("file.yaml", "routes: {openai: {backends: [{url: '"+provider.URL+"', api_key_file: key}]}}")

	w.env = append(w.env, "TEAM_KEY=PLANTED-ONE")
	first := w.start("--config", fromEnv)
	first.expect("POST", "/x", "200 /v1/x bearer planted-one")
	w.env = append(w.env, "TEAM_KEY=PLANTED-TWO")
	second, third := w.start("--config", fromEnv), w.start("--config", fromFile)
	second.expect("POST", "/x", "200 /v1/x bearer planted-two")
	third.expect("POST", "/x", "200 /v1/x bearer from-a-file")
	first.expect("POST", "/x", "200 /v1/x bearer planted-one")

	_ = filepath.WalkDir(w.dir, func(path string, d fs.DirEntry, _ error) error {
		if d == nil || !d.Type().IsRegular() {
			return nil
		}
		if data, _ := os.ReadFile(path); bytes.Contains(data, []byte("PLANTED")) {
			t.Errorf("%s has an API key", path)
		}
		return nil
	})
	first.end()
	second.end()
	third.end()
}
