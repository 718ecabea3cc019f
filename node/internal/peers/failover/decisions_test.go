package failover

import (
	"context"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestSuccessorNeedsAMajorityAndNoSignOfLife(t *testing.T) {
	vote := func(region string, silence time.Duration, hasValkey bool) status {
		return status{From: nodeName{Region: region}, Silence: map[string]time.Duration{"ams": silence}, HasValkey: hasValkey, Members: make([]cluster.Member, 1)}
	}
	iad, ord, syd := vote("iad", time.Minute, true), vote("ord", time.Minute, true), vote("syd", time.Minute, true)
	restarted := func(region string, ago time.Duration) status {
		st := vote(region, ago, true)
		st.Unheard = map[string]bool{"ams": true}
		return st
	}
	for name, c := range map[string]struct {
		regions string
		votes   []status
		want    string
	}{
		"the nearest of two":       {"ams iad ord", []status{iad, ord}, "ord"},
		"the nearest lacks Valkey": {"ams iad ord", []status{iad, vote("ord", time.Minute, false)}, "iad"},
		"two regions":              {"ams iad", []status{iad}, ""},
		"two nodes of one region":  {"ams iad ord", []status{iad, iad}, ""},
		"half of four":             {"ams iad ord syd", []status{iad, ord}, ""},
		"three of five":            {"ams iad ord syd nrt", []status{iad, ord, syd}, "ord"},
		"one node has contact":     {"ams iad ord", []status{iad, ord, vote("ord", time.Second, true)}, ""},
		"one has restarted":        {"ams iad ord", []status{iad, restarted("ord", 15*time.Second)}, "ord"},
		"one is starting":          {"ams iad ord", []status{iad, restarted("ord", time.Second)}, ""},
		"all have restarted":       {"ams iad ord", []status{restarted("iad", 15*time.Second), restarted("ord", 15*time.Second)}, ""},
		"one does not list it":     {"ams iad ord", []status{iad, {From: nodeName{Region: "ord"}}}, ""},
	} {
		p := policy{After: time.Minute, Nearest: []string{"ord", "iad"}}
		if got := successorOf("ams", p, strings.Fields(c.regions), c.votes); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// In every split of a fleet, ams holds its jobs exactly if the other side takes them.
func TestRegionHoldsItsJobsExactlyIfOthersCanTakeThem(t *testing.T) {
	all := []string{"ams", "b", "c", "d", "e", "f"}
	for size := 2; size <= len(all); size++ {
		for split := 1; split <= size; split++ {
			reached := make(map[string]bool)
			for _, region := range all[1:split] {
				reached[region] = true
			}
			var votes []status
			for _, region := range all[split:size] {
				silence := map[string]time.Duration{"ams": time.Hour}
				votes = append(votes, status{From: nodeName{Region: region}, Silence: silence, HasValkey: true, Members: make([]cluster.Member, 1)})
			}
			holds, taken := outvoted("ams", all[:size], reached), successorOf("ams", policy{}, all[:size], votes) != ""
			if holds != taken {
				t.Errorf("with %d of %d regions: holds %v, taken %v", split, size, holds, taken)
			}
		}
	}
}

func TestOnlyWorkThatMeansTheSameElsewhereMoves(t *testing.T) {
	names := map[string]string{"api.test": "203.0.113.1", "db.internal": "fdaa::2", "gpu.tailnet": "100.64.0.9", "me.test": "127.0.0.1"}
	s := &Service{
		Region: "iad", Lacks: func(route, _ string) string { return strings.TrimPrefix(route, "known") },
		LookupIP: func(_ context.Context, host string) ([]netip.Addr, error) {
			ip, err := netip.ParseAddr(names[host])
			if err != nil {
				return nil, err
			}
			return []netip.Addr{netip.MustParseAddr("203.0.113.2"), ip}, nil
		},
	}
	for _, c := range []struct {
		job   job.Request
		needs scope
	}{
		{job.Request{URL: "https://api.test/x"}, public},
		{job.Request{Route: "known", PoolID: "p", URL: "/v1"}, public},
		{job.Request{URL: "http://db.internal:8080/"}, private},
		{job.Request{URL: "http://gpu.tailnet/"}, private},
		{job.Request{URL: "http://unknown/"}, private},
		{job.Request{URL: "https://api.test/", WebhookURL: "http://192.168.0.2/"}, private},
		{job.Request{URL: "http://me.test/"}, loopback},
		{job.Request{URL: "http://[::1]:3000/"}, loopback},
		{job.Request{URL: "http://LOCALHOST./"}, loopback},
		{job.Request{Route: "missing", URL: "https://api.test/"}, loopback + 1},
	} {
		for _, limit := range []scope{scopeOfMode("jobs"), scopeOfMode("all"), scopeOfCommand(true)} {
			if why := s.obstacle(t.Context(), needsOf(&c.job), "iad", limit); (why == "") != (limit >= c.needs) {
				t.Errorf("%s %s within scope %d: %q", c.job.URL, c.job.WebhookURL, limit, why)
			}
		}
	}
}

func newRecords(t *testing.T) *Records {
	table, _ := fleetstate.Open(t.Context(), fleetstate.Config{}) // only a store can fail them
	rs, _ := LoadRecords(t.Context(), table, nil)
	return rs
}

// merge adds what another node's table would send of its records.
func (rs *Records) merge(others map[string]record) {
	for region, r := range others {
		isLocal := func(v fleetstate.Record) bool { return v.Scope == fanout.Node }
		rs.table.Merge(slices.DeleteFunc(r.versions(region), isLocal)...)
	}
}

func TestNodesLaterChangeDoesNotUndoAResume(t *testing.T) {
	rs := newRecords(t)
	rs.merge(map[string]record{"ams": {CommandAt: 20, ChangedAt: 20}})
	rs.merge(map[string]record{"ams": {Drained: true, Done: true, CommandAt: 10, ChangedAt: 30}})
	if rs.of("ams").Drained {
		t.Error("ams is drained again")
	}
}

func TestSuccessorFollowsJobsThatHaveMovedTwice(t *testing.T) {
	rs := newRecords(t)
	rs.merge(map[string]record{"ams": {Taken: true, To: "iad"}, "iad": {Drained: true, To: "ord"}, "ord": {To: "ams"}})
	if got := rs.Successor("ams") + "," + rs.Successor("ord"); got != "ord," {
		t.Errorf("got %q", got)
	}
}

func TestNodeMustDropTakenJobsEvenAfterItsPeerHas(t *testing.T) {
	rs := newRecords(t)
	rs.merge(map[string]record{"ams": {ChangedAt: 30}})
	rs.merge(map[string]record{"ams": {ChangedAt: 20, TakenAt: 10, DroppedFor: 10}})
	if r := rs.of("ams"); !r.mustDrop() || r.ChangedAt != 30 {
		t.Errorf("got %+v", r)
	}
}
