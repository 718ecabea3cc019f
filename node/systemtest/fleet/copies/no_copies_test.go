package copies_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// The other members still remember the holder that the dead node once chose.
func TestDeadNodeWhoseHolderHasNoCopiesCanBeForgotten(t *testing.T) {
	for name, loseCopies := range map[string]func(*world){
		"it has run without copies": func(w *world) {
			w.ward.Kill(nodetest.ProcessDeath)
			w.ward.Configure(func(c *node.Config) { c.Replication.Mode = "off" })
			w.start(w.ward)
			time.Sleep(40 * time.Second)
			w.ward.Kill(nodetest.ProcessDeath)
		},
		"its holder has a new disk": func(w *world) {
			w.ward.Kill(nodetest.ProcessDeath)
			wipe(w.holder)
			w.start(w.holder)
		},
	} {
		for _, provider := range []string{"static", "gossip"} {
			t.Run(name+"/"+provider, func(t *testing.T) {
				run(t, provider, 3, func(w *world) {
					w.backlog(3, time.Hour)
					time.Sleep(15 * time.Second)
					loseCopies(w)
					time.Sleep(takeoverTime)
					for _, n := range []*nodetest.Node{w.third, w.holder} {
						if _, err := n.Client().TakeOver(w.ctx(), w.ward.Name); !fault.Is(err, fault.NotFound) {
							w.t.Errorf("a takeover at %s returned %v", n.Name, err)
						}
					}
					if got, err := w.third.Client().ForgetNode(w.ctx(), w.ward.Name); err != nil || got.Jobs != 3 {
						w.t.Fatalf("forget returned %+v, %v", got, err)
					}
					time.Sleep(5 * time.Second)
					for _, n := range []*nodetest.Node{w.third, w.holder} {
						if faults := w.faults(n); faults != "" {
							w.t.Errorf("afterwards, the faults at %s are %q", n.Name, faults)
						}
						if _, err := n.Client().Submit(w.ctx(), w.job("at-"+n.Name, ordered)); err != nil {
							w.t.Error(err)
						}
					}
					time.Sleep(5 * time.Second)
					w.wantRuns(2)
				})
			})
		}
	}
}
