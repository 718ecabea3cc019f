package traffic

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/wire/trafficwire"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

// PeerPath is where a member serves its own reports to the others.
const PeerPath = "/internal/cluster/traffic"

// peerTimeout is how long a report waits for a member.
const peerTimeout = 2 * time.Second

// Reporter serves GET /traffic.
type Reporter struct {
	// Local returns the results of Recorder.Report for the busy routes of this node.
	Local func() []trafficwire.Route
	Peers *fanout.Peers
}

// ServeHTTP implements http.Handler.
func (h *Reporter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	result, _ := fanout.Ask(r.Context(), h.Peers, fanout.Request[[]trafficwire.Route]{
		Scope: fanout.Region, Timeout: peerTimeout,
		Member: func(ctx context.Context, id string) ([]trafficwire.Route, error) {
			return exchange.Send[[]trafficwire.Route](ctx, h.Peers.Members, id, PeerPath, nil)
		},
	})
	result.Self = h.Local()
	report := trafficwire.Report{Routes: Merge(slices.Concat(result.All()...)), MissingNodes: fanout.Names(result.Missing)}
	httpjson.Write(w, http.StatusOK, report)
}

// ServePeer serves PeerPath.
func (h *Reporter) ServePeer(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func([]trafficwire.Route) ([]trafficwire.Route, error) { return h.Local(), nil })
}
