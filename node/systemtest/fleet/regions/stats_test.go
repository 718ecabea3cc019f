package regions_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/api"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func (w *world) getAt(n *nodetest.Node, path string, into any) {
	w.t.Helper()
	resp, err := (&http.Client{Transport: w.Transport("operator.test")}).Get(n.URL() + path)
	if err != nil {
		w.t.Fatal(err)
	}
	defer resp.Body.Close()
	if err := json.NewDecoder(resp.Body).Decode(into); err != nil {
		w.t.Fatal(err)
	}
}

func TestCountersAndHistoryAddUpTheirScope(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		w.finish(w.submitEverywhere()...)
		time.Sleep(time.Minute)
		for scope, want := range map[string]int64{"region": 8, "fleet": 24} {
			var stats struct{ Sums api.Stats }
			var history struct{ Samples []api.Stats }
			w.getAt(w.ams[1], "/stats?scope="+scope, &stats)
			w.getAt(w.ams[1], "/stats/history?scope="+scope, &history)
			first, last := history.Samples[0], history.Samples[len(history.Samples)-1]
			if stats.Sums.Accepted != want || stats.Sums.Completed != want ||
				first.Accepted != 0 || last.Accepted != want {
				t.Errorf("%s: the sums are %+v, and the history goes from %+v to %+v", scope, stats.Sums, first, last)
			}
		}
	})
}

func TestHistoryOfARestartedNodeHasThePastOfItsPeers(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		w.finish(w.submitSome(w.ord[0])...)
		time.Sleep(10 * time.Minute)
		w.ams[1].Stop()
		w.ams[1].Start()
		time.Sleep(time.Minute)
		w.iad[1].Kill(nodetest.ProcessDeath)
		var history struct {
			Samples []api.Stats
			Missing []string `json:"missing_nodes"`
		}
		w.getAt(w.ams[1], "/stats/history?scope=fleet", &history)
		if len(history.Samples) < 11*12 || fmt.Sprint(history.Missing) != "[iad-2]" {
			t.Fatalf("got %d samples without %v", len(history.Samples), history.Missing)
		}
		for i, s := range history.Samples[1:] {
			if before := history.Samples[i]; s.Time-before.Time != 5000 || s.Accepted < before.Accepted {
				t.Fatalf("%+v follows %+v", s, before)
			}
		}
	})
}

func TestListNamesTheRegionOfEachJob(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		w.finish(w.submitEverywhere()...)
		var page struct{ Jobs []struct{ Region string } }
		w.getAt(w.ams[1], "/jobs?scope=fleet", &page)
		counts := make(map[string]int)
		for _, j := range page.Jobs {
			counts[j.Region]++
		}
		if fmt.Sprint(counts) != "map[ams:8 iad:8 ord:8]" {
			t.Errorf("the jobs are in %v", counts)
		}
	})
}
