package main

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// A command switches to TLS for a node on its own machine, so the test builds the client of a remote one.
func TestPlainHTTPToARemoteTLSPortNamesTheScheme(t *testing.T) {
	server := httptest.NewTLSServer(http.NotFoundHandler())
	defer server.Close()
	flags := nodeFlags{Server: "http://" + server.Listener.Addr().String()}
	remote, err := client.New(flags.url(), server.Client().Transport)
	if err != nil {
		t.Fatal(err)
	}
	_, err = remote.Health(t.Context())
	var stderr strings.Builder
	const want = "aquifer: the node rejected the request: the port serves TLS, so the node's URL must start with https://\n"
	if code := report(&stderr, flags.explain(err)); code != exitUsage || stderr.String() != want {
		t.Errorf("got exit code %d and %q", code, &stderr)
	}
}
