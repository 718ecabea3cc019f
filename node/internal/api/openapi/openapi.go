// Package openapi serves the OpenAPI 3.1 description of the node's HTTP API.
//
// The source is the YAML files in spec, one for each topic. Each file is a fragment of the document, and a $ref may name a
// component of any file. YAML anchors work within a file; merge keys do not. Schemas avoid allOf, which client generators
// handle unevenly. Response schemas allow unknown fields, so that a generated client works with later releases.
package openapi

import (
	"embed"
	"net/http"
	"sync"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

//go:embed spec/*.yaml
var source embed.FS

var document = sync.OnceValues(func() ([]byte, error) { return assemble(source) })

// Document returns the document as JSON. The first call converts the source. The caller must not modify the result.
func Document() ([]byte, error) { return document() }

// Route returns the route that serves the document. The route is open, because the document is the same on every node.
func Route() mux.Route {
	return mux.Route{Pattern: "GET /openapi.json", Access: mux.Open, Handler: http.HandlerFunc(serve)}
}

func serve(w http.ResponseWriter, _ *http.Request) {
	body, err := Document()
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(body) // fails only if the client has disconnected
}
