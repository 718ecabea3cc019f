package diagnosis

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/fleetwire"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
)

func (w *world) diagnose(scope fanout.Scope) fleetwire.Health {
	w.Self = w.Nodes[len(w.Nodes)-1]
	w.Scope = scope
	return Diagnose(w.Survey)
}

// down gives some nodes an outage of https://api.test.
func (w *world) down(prefix string, ago time.Duration, h fleetwire.DownHost) *world {
	return w.edit(prefix, func(n *Node) {
		h.Host = "api.test"
		h.Target = "https://api.test"
		h.Nodes = []string{n.ID}
		h.Since = w.Now.Add(-ago).UnixMilli()
		h.Until = h.Since + time.Hour.Milliseconds()
		n.DownHosts = append(n.DownHosts, h)
	})
}

func TestHostIsListedOnceWithTheTotalsOfTheScope(t *testing.T) {
	w := newWorld().down("ams", time.Minute, fleetwire.DownHost{Jobs: 100, Error: "502"}).
		down("ord", time.Second, fleetwire.DownHost{Jobs: 7, Partial: true, Error: "503"}).
		down("ord-1", time.Second, fleetwire.DownHost{Webhooks: 3})
	for scope, want := range map[fanout.Scope]string{
		fanout.Fleet: "https://api.test has been down since 01:45:40 UTC. Its jobs (214) and webhooks (3) wait at " +
			"ams-1, ams-2, ord-1 and ord-2, and begin to fail at 02:45:40 UTC. Last error: 502",
		fanout.Region: "https://api.test has been down since 01:46:39 UTC. Its jobs (14) and webhooks (3) wait at " +
			"ord-1 and ord-2, and begin to fail at 02:46:39 UTC. Last error: 503",
		fanout.Node: "A path of https://api.test has been down since 01:46:39 UTC. Its jobs (7) wait at " +
			"ord-2, and begin to fail at 02:46:39 UTC. Last error: 503",
	} {
		if got := w.diagnose(scope); len(got.DownHosts) != 1 || !slices.Equal(got.Outages, []string{want}) {
			t.Errorf("%s: got %q and %+v, want %q", scope, got.Outages, got.DownHosts, want)
		}
	}
}

func TestOnlyTheLargestOutagesGetAParagraph(t *testing.T) {
	got := newWorld().edit("ams-1", func(n *Node) {
		for i := range 25 {
			n.DownHosts = append(n.DownHosts, fleetwire.DownHost{Host: fmt.Sprint("h", i), Jobs: i})
		}
	}).diagnose(fanout.Fleet)
	if len(got.DownHosts) != 25 || got.DownHosts[0].Host != "h24" ||
		!slices.Equal(got.Outages[maxOutages:], []string{"Work waits for more hosts that are down (15)."}) {
		t.Errorf("got %+v and %q", got.DownHosts, got.Outages)
	}
}

func TestPausedJobsDoNotBeginToFail(t *testing.T) {
	pause := func(n *Node) { n.Conditions = []Condition{{Kind: "paused", Name: "api.test"}} }
	w := newWorld().down("ams", time.Second, fleetwire.DownHost{Jobs: 1}).
		down("ord", time.Minute, fleetwire.DownHost{Jobs: 7}).edit("ord", pause)
	for scope, want := range map[fanout.Scope]string{
		fanout.Region: "wait at ord-1 and ord-2, where it is paused. Resume it to see whether it is back.",
		fanout.Fleet:  "begin to fail at 02:46:39 UTC.", // those of ams
	} {
		if got := w.diagnose(scope).Outages; len(got) != 1 || !strings.HasSuffix(got[0], want) {
			t.Errorf("%s: got %q, want %q", scope, got, want)
		}
	}
}

func TestEndOfALongHoldHasItsDate(t *testing.T) {
	since := time.Date(2027, 1, 4, 9, 15, 2, 0, time.UTC)
	until := since.Add(24 * time.Hour)
	host := fleetwire.DownHost{Target: "https://api.test", Jobs: 1, Since: since.UnixMilli(), Until: until.UnixMilli()}
	text := describeOutages([]fleetwire.DownHost{host})[0]
	if !strings.HasSuffix(text, "begin to fail at 09:15:02 UTC on 2027-01-05.") {
		t.Errorf("got %q", text)
	}
}
