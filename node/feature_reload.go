package node

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/httpjson"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/mux"
)

// addReload registers POST /reload.
func (n *Node) addReload(p *parts) {
	route := mux.Route{Pattern: "POST /reload", Access: mux.Admin, Handler: http.HandlerFunc(n.serveReload)}
	p.register(feature{name: "reload", routes: []mux.Route{route}})
}

func (n *Node) serveReload(w http.ResponseWriter, _ *http.Request) {
	id := n.cfg.NodeID
	sources, warnings, err := n.reload()
	switch {
	case errors.Is(err, errStarting):
		httpjson.Error(w, http.StatusServiceUnavailable, errStarting.Error())
	case errors.Is(err, errNoFile):
		httpjson.Error(w, http.StatusUnprocessableEntity, fmt.Sprintf("node %s has no file to reload; restart it with --config or CONFIG_PATH", id))
	case err != nil:
		httpjson.Error(w, http.StatusUnprocessableEntity, fmt.Sprintf("node %s keeps the previous contents of each invalid file: %v", id, err))
	default:
		n.deps.Logger.Info("reloaded the configuration")
		result := client.Reloaded{Node: id, Sources: sources}
		for _, warning := range warnings {
			result.Warnings = append(result.Warnings, warning.Name+": "+warning.Text)
		}
		httpjson.Write(w, http.StatusOK, result)
	}
}
