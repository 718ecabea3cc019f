package node

import (
	"errors"
	"fmt"
	"net/http"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/httpjson"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/fleet"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// addReload registers POST /reload, and the check for a renewed certificate.
func (n *Node) addReload(p *parts) {
	route := mux.Route{Pattern: "POST /reload", Access: mux.Admin, Handler: fleet.WithForce(n.serveReload)}
	p.register(feature{name: "reload", routes: []mux.Route{route}})
	if n.cfg.TLS.enabled() {
		p.register(feature{name: "certificate", run: n.watchCertificate})
	}
}

func (n *Node) serveReload(w http.ResponseWriter, r *http.Request, force bool) {
	result, err := n.reloadAndReport(force)
	switch {
	case errors.Is(err, errStarting):
		httpjson.Error(w, http.StatusServiceUnavailable, err.Error())
	case err != nil:
		httpjson.Error(w, http.StatusUnprocessableEntity, err.Error())
	default:
		if _, forFleet := cluster.HopOf(r); !forFleet {
			result.Warnings = append(result.Warnings, n.localReloadWarnings(r.Context())...)
		}
		httpjson.Write(w, http.StatusOK, result)
	}
}

// reloadAndReport reloads the node, and describes the outcome for an operator.
func (n *Node) reloadAndReport(force bool) (client.Reloaded, error) {
	result := client.Reloaded{Node: n.cfg.NodeID}
	sources, warnings, err := n.reload(reloadOptions{force: force})
	switch {
	case errors.Is(err, errStarting):
		return result, errStarting
	case errors.Is(err, errNoFile):
		return result, fmt.Errorf("node %s has no file to reload; restart it with --config or CONFIG_PATH", result.Node)
	case err != nil:
		return result, fmt.Errorf("node %s keeps the previous contents of each invalid file: %w", result.Node, err)
	}
	n.deps.Logger.Info("reloaded the configuration")
	result.Sources = sources
	for _, warning := range warnings {
		result.Warnings = append(result.Warnings, warning.Name+": "+warning.Text)
	}
	return result, nil
}
