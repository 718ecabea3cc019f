package cluster

import (
	"net/http"
	"slices"
	"testing"
)

func TestRelayKeepsTheSandboxWhicheverNodeAddsIt(t *testing.T) {
	const name = "Content-Security-Policy"
	want := []string{"sandbox", "script-src *"}
	for _, fromOwner := range [][]string{want, want[1:]} {
		header := http.Header{name: {"sandbox"}}
		if copyHeader(header, http.Header{name: fromOwner}); !slices.Equal(header[name], want) {
			t.Errorf("with %q from the owner, got %q", fromOwner, header[name])
		}
	}
}
