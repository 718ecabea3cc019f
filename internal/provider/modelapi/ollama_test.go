package modelapi

import (
	"net/http"
	"testing"
)

func TestOnlyACallWithoutAPromptUnloadsAModel(t *testing.T) {
	for body, want := range map[string]bool{
		`{"model":"m","prompt":"","keep_alive":"0s"}`: true,
		`{"model":"m","messages":[],"keep_alive":0}`:  true,
		`{"model":"m"}`:                                             false,
		`{"model":"m","keep_alive":{}}`:                             false,
		`{"model":"m","prompt":"Hi","keep_alive":0}`:                false,
		`{"model":"m","messages":[{"role":"user"}],"keep_alive":0}`: false,
	} {
		if got := RemovesModel(http.MethodPost, "/api/generate", []byte(body)); got != want {
			t.Errorf("%s: got %t", body, got)
		}
	}
}
