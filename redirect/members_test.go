package redirect

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
)

const testSecret = "a secret of all the regions"

// memberOf returns the /ready handler of a node whose cluster has some addresses.
func memberOf(region, id, secret string, addresses ...string) http.Handler {
	seal, _ := cluster.NewSeal(id, secret)
	var members []cluster.Member
	for _, address := range addresses {
		members = append(members, cluster.Member{Address: address})
	}
	rt := &Router{cfg: Config{Self: region, NodeID: id, Seal: seal, Members: func() []cluster.Member { return members }}}
	serve := func(w http.ResponseWriter, r *http.Request) { rt.ExchangeMembers(w.Header(), r) }
	return cluster.NewGate(http.HandlerFunc(serve), cluster.GateConfig{Seal: seal})
}

func TestLearnedAddressIsUsedOnlyAfterItsSignedResponse(t *testing.T) {
	const seed, added, plain = "https://seed", "https://added", "http://added"
	var recorded http.Header
	first := memberOf("ams", "ams-1", testSecret, seed, added, plain)
	for name, c := range map[string]struct {
		added http.Handler
		want  []string
	}{
		"a member":             {memberOf("ams", "ams-2", testSecret, added), []string{added, seed}},
		"a node of ord":        {memberOf("ord", "ord-2", testSecret, added), []string{seed}},
		"the seed's alias":     {first, []string{seed}},
		"a server of any kind": {http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}), []string{seed}},
		"a replayed response": {http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set(membersHeader, "ams ams-2")
			w.Header().Set("X-Aquifer-Peer-Signature", recorded.Get("X-Aquifer-Peer-Signature"))
		}), []string{seed}},
	} {
		seal, _ := cluster.NewSeal("ord-1", testSecret)
		rt, err := New(Config{Self: "ord", Seal: seal, ListsSeeds: true, Pins: struct{ Pins }{}, Provider: Static{{"ams", []string{seed}}}})
		if err != nil {
			t.Fatal(err)
		}
		rt.discover(t.Context())
		probe := func(url string, h http.Handler) {
			_ = rt.probe(t.Context(), nodeAddr{"ams", url}, func(r *http.Request) (*http.Response, error) {
				w := httptest.NewRecorder()
				h.ServeHTTP(w, r)
				recorded = w.Header()
				return w.Result(), nil
			})
		}
		probe(seed, first)
		if got := rt.Status().Regions[0].Nodes; got != 1 || !slices.Equal(rt.Learned()[0].URLs, []string{added}) {
			t.Errorf("%s: %d nodes before the probe, and learned %v", name, got, rt.Learned())
		}
		probe(added, c.added)
		var got []string
		for _, n := range rt.Nodes()["ams"] {
			got = append(got, n.URL)
		}
		if slices.Sort(got); !slices.Equal(got, c.want) {
			t.Errorf("%s: the nodes in use are %v, want %v", name, got, c.want)
		}
	}
}

func TestLearnedAddressesLeaveWithTheirRegion(t *testing.T) {
	tb := table{learns: true}
	list := []Region{{"ams", []string{"http://seed"}}}
	tb.replace(list, "ord")
	tb.suggest(Region{"ams", []string{"http://added"}})
	tb.suggest(Region{"iad", []string{"http://unlisted"}})
	tb.replace(list, "ord")
	if tb.find("ams", "http://added") == nil || len(tb.regions) != 1 {
		t.Errorf("after a discovery: %v", tb.regions)
	}
	tb.update("ams", "http://seed", func(e *endpoint) { e.observe(time.Millisecond, time.Now()) })
	if tb.replace(nil, "ord"); len(tb.regions) != 0 {
		t.Errorf("after the region has left the list: %v", tb.regions)
	}
}
