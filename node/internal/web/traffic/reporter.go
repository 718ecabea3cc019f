package traffic

import (
	"context"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/trafficwire"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

// PeerPath is where a member serves its own reports to the others.
const PeerPath = "/internal/cluster/traffic"

// peerTimeout is how long a report waits for a member.
const peerTimeout = 2 * time.Second

// Reporter serves GET /traffic.
type Reporter struct {
	// Local returns the results of Recorder.Report for the busy routes of this node.
	Local func() []trafficwire.Route
	Peers exchange.Peers
}

// ServeHTTP implements http.Handler.
func (h *Reporter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	ctx, cancel := context.WithTimeout(r.Context(), peerTimeout)
	defer cancel()
	ofPeers, missing := exchange.AskAll(h.Peers, func(id string) ([]trafficwire.Route, error) {
		return exchange.Send[[]trafficwire.Route](ctx, h.Peers, id, PeerPath, nil)
	})
	reports := h.Local()
	for _, routes := range ofPeers {
		reports = append(reports, routes...)
	}
	httpjson.Write(w, http.StatusOK, trafficwire.Report{Routes: Merge(reports), MissingNodes: append([]string{}, missing...)})
}

// ServePeer serves PeerPath.
func (h *Reporter) ServePeer(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func([]trafficwire.Route) ([]trafficwire.Route, error) { return h.Local(), nil })
}
