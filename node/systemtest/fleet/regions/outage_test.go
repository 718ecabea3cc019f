package regions_test

import (
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

func TestHostThatHasRespondedInOneRegionIsAwaitedInAnother(t *testing.T) {
	run(t, 1, func(_ *testing.T, w *world) {
		w.finish(w.submit(w.ams[0], "before"))
		time.Sleep(3 * time.Second)
		w.target.Stop()
		id := w.submit(w.iad[0], "during")
		time.Sleep(time.Minute)
		w.target.Start()
		w.finish(id)
		w.wantRuns(2)
	})
}

func TestFleetReportsAnOutageOnceWithItsTotal(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		w.finish(w.submit(w.ams[0], "before"))
		time.Sleep(3 * time.Second)
		w.target.Stop()
		w.submitSome(w.ams[0])
		w.submitSome(w.ord[0])
		time.Sleep(time.Minute)
		for scope, want := range map[string]string{
			"":                 "Its jobs (16) wait at ams-1, ams-2 and ord-1,",
			client.ScopeRegion: "Its jobs (8) wait at ord-1,",
		} {
			got, err := w.ord[0].Client().FleetHealthIn(t.Context(), scope)
			if err != nil || len(got.DownHosts) != 1 || !strings.Contains(strings.Join(got.Outages, ""), want) {
				t.Errorf("scope %q: got %+v, %v; want %s", scope, got, err, want)
			}
		}
		if _, err := w.ord[0].Client().FleetHealthIn(t.Context(), "world"); !fault.Is(err, fault.Invalid) {
			t.Errorf("an unknown scope returned %v", err)
		}
	})
}
