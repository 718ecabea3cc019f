package targets

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/queue/lending"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
)

// oneRegion is an exchange.Peers that serves some routes, and counts the bytes.
type oneRegion struct {
	exchange.List
	routes map[string]http.HandlerFunc
	bytes  int
}

func (r *oneRegion) Post(ctx context.Context, _, path string, body []byte) ([]byte, error) {
	if r.routes[path] == nil {
		return nil, errors.ErrUnsupported
	}
	w := httptest.NewRecorder()
	r.routes[path](w, httptest.NewRequestWithContext(ctx, http.MethodPost, path, bytes.NewReader(body)))
	r.bytes += len(body) + w.Body.Len()
	return w.Body.Bytes(), nil
}

// newRegion returns the Divider of a lone node whose file has a rate for many hosts.
func newRegion(t *testing.T, name, other string, rps float64) *Divider {
	limits := Targets{Hosts: map[string]Target{}}
	for i := range 5000 { // they need several records
		limits.Hosts[fmt.Sprintf("api%d.example.com", i)] = Target{RPS: rps, Written: Written{RPS: true}}
	}
	logger := slog.New(slog.DiscardHandler)
	table, err := fleetstate.Open(t.Context(), fleetstate.Config{Logger: logger})
	if err != nil {
		t.Fatal(err)
	}
	return &Divider{
		Service: newService(t, Config{Store: blockingStore{}, Logger: logger, Targets: limits}),
		Members: exchange.None{}, Region: name, Regions: exchange.List{IDs: []string{other}}, Table: table,
		Retired: func(string) bool { return false }, Drained: func() bool { return false },
	}
}

func TestRegionsShareTheLowestTotalsWithAndWithoutTheTable(t *testing.T) {
	for _, hasTable := range []bool{true, false} {
		ord, ams := newRegion(t, "ord", "ams", 6), newRegion(t, "ams", "ord", 4)
		peer := &oneRegion{routes: map[string]http.HandlerFunc{RegionPathV0130: ams.ServeV0130}}
		if hasTable {
			peer.routes[RegionPath] = ams.ServeHTTP
		}
		for range 2 {
			response, err := ord.send(t.Context(), peer, "ams", ord.report())
			if err != nil {
				t.Fatal(err)
			}
			ord.record(response)
			if hasTable {
				ord.Table.Merge(ams.Table.All(totalsKind)...)
			}
		}
		ord.Update()
		if terms := ord.Service.Terms(lending.Key{Host: "api4999.example.com"}); terms.RPS != 4 || terms.Regions != 2 {
			t.Errorf("with the table %v: the terms are %+v, want 4 a second for 2 regions", hasTable, terms)
		}
		if hasTable && peer.bytes > 500 {
			t.Errorf("two rounds of reports had %d bytes", peer.bytes)
		}
	}
}
