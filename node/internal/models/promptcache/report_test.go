package promptcache

import (
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
)

// vllm is a server with default flags. It reports a size and counters, but no cached tokens.
type vllm struct {
	*fleet
	*Backend
	metrics modelapi.Cache
	turn    int
	others  int // conversations beside the first
}

func newVLLM() *vllm {
	f := newFleet(1)
	return &vllm{fleet: f, Backend: f.candidates[0].Backend, metrics: modelapi.Cache{Tokens: 100_000}}
}

// converse serves the conversations in turn. The server counts a share of their tokens, and finds a share of those.
func (v *vllm) converse(turns int, counted, hit float64) {
	const tokens = 10_240
	for range turns {
		v.turn++
		v.start(chat(1+v.turn%(1+v.others), tokens, v.turn), 0).Done(Result{Served: true, Prompt: tokens}, v.now)
		v.metrics.Queried += counted * tokens
		v.metrics.Hit += counted * hit * tokens
		v.pass(time.Second)
		if v.ReportDue(v.now) {
			v.SetReport(v.metrics)
		}
	}
}

func TestCountersCheckAReportedSize(t *testing.T) {
	for name, c := range map[string]struct {
		turns        int
		counted, hit float64
		size         int
		unused       string
	}{
		"at once":      {1, 1, 0, 100_000, ""},
		"as predicted": {500, 1, 0.9, 100_000, ""},
		"two replicas": {100, 0.5, 0.9, 0, "several replicas"},
		"fewer hits":   {100, 1, 0.4, 75_000, ""},
		"no hits":      {300, 1, 0, 0, "miss the cache"},
	} {
		v := newVLLM()
		v.converse(c.turns, c.counted, c.hit)
		unused := v.View().Unused
		if size := v.latestModel().size; size != c.size || !strings.Contains(unused, c.unused) || (unused == "") != (size > 0) {
			t.Errorf("%s: the index has a size of %d; unused: %q", name, size, unused)
		}
		v.metrics.Queried, v.metrics.Hit = 0, 0
		v.converse(2500, 1, 0.9)
		if size := v.latestModel().size; size != 100_000 {
			t.Errorf("%s: the size is %d after a restart has removed the cause", name, size)
		}
	}
}

func TestHitsBeyondAReportedSizeRaiseIt(t *testing.T) {
	for hit, want := range map[float64]int{0: 100_000, 0.9: 400_000} {
		v := newVLLM()
		v.others = 29
		v.converse(600, 1, hit)
		if size := v.latestModel().size; size < want || hit == 0 && size > want {
			t.Errorf("30 conversations with a hit rate of %v: the size is %d", hit, size)
		}
	}
}

func TestServerThatOffloadsIsNotHeldToItsReportedSize(t *testing.T) {
	v := newVLLM()
	v.metrics.Offloads = true
	v.converse(1, 1, 0)
	if size, unused := v.latestModel().size, v.View().Unused; size != 0 || !strings.Contains(unused, "other memory") {
		t.Errorf("the index has a size of %d; unused: %q", size, unused)
	}
}

func TestCachedTokensAtOneEndpointMakeNoMissesAtAnother(t *testing.T) {
	v := newVLLM()
	v.start(&Call{API: APIOf("/v1/responses?trace=1")}, 0).Done(Result{Served: true, Prompt: 10, HasCached: true}, v.now)
	v.converse(20, 1, 0.9)
	if m := v.latestModel(); m.useless || m.size != 100_000 {
		t.Errorf("size %d, useless %t", m.size, m.useless)
	}
}

func TestModelsOfOneServerEvictEachOther(t *testing.T) {
	v := newVLLM()
	v.converse(1, 1, 0)
	adapter := chat(2, 100_000, 1)
	adapter.Model = "adapter"
	v.serve(adapter, 0)
	if _, found := v.match(chat(1, 10_240, 2)); found.cached > 0 {
		t.Errorf("%d blocks of the base model's prompt count as cached", found.cached)
	}
}
