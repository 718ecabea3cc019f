package traffic

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/internal/wire/trafficwire"
	"github.com/aquifer-fleet/aquifer/node/fault"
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
	// Region is that of this node, and Regions reaches the others.
	Region  string
	Regions fanout.Getter
}

// ServeHTTP implements http.Handler.
func (h *Reporter) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	scope, err := fanout.ParseScope(r.URL.Query().Get("scope"), fanout.Region)
	if invalid, ok := errors.AsType[*fault.Error](err); ok {
		httpjson.Error(w, http.StatusBadRequest, invalid.Detail)
		return
	}
	result, _ := fanout.Ask(r.Context(), h.Peers, fanout.Request[trafficwire.Report]{
		Scope: scope, Timeout: peerTimeout, Region: fanout.GetJSON[trafficwire.Report](h.Regions, "/traffic"),
		Member: func(ctx context.Context, id string) (part trafficwire.Report, err error) {
			part.Routes, err = exchange.Send[[]trafficwire.Route](ctx, h.Peers.Members, id, PeerPath, nil)
			return part, err
		},
	})
	own := h.Local()
	for _, part := range result.Members {
		own = append(own, part.Routes...)
	}
	report := trafficwire.Report{Routes: inRegion(Merge(own), h.Region), MissingNodes: fanout.Names(result.Missing)}
	for region, part := range result.Regions {
		report.Routes = append(report.Routes, inRegion(part.Routes, region)...)
		report.MissingNodes = append(report.MissingNodes, part.MissingNodes...)
	}
	slices.SortFunc(report.Routes, func(a, b trafficwire.Route) int {
		return cmp.Or(cmp.Compare(a.Name, b.Name), cmp.Compare(a.Region, b.Region))
	})
	slices.Sort(report.MissingNodes)
	httpjson.Write(w, http.StatusOK, report)
}

func inRegion(routes []trafficwire.Route, region string) []trafficwire.Route {
	for i := range routes {
		routes[i].Region = region
	}
	return routes
}

// ServePeer serves PeerPath.
func (h *Reporter) ServePeer(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func([]trafficwire.Route) ([]trafficwire.Route, error) { return h.Local(), nil })
}
