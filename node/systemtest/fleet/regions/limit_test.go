package regions_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// limit sets the target's rate, or removes its override with 0. It checks which nodes and regions have not confirmed that.
func (w *world) limit(n *nodetest.Node, scope string, rps float64, unconfirmed ...string) client.TargetList {
	w.t.Helper()
	var l client.TargetLimits
	if rps > 0 {
		l.RPS = &rps
	}
	list, err := n.Client().LimitTargetIn(w.t.Context(), scope, "api.test", l)
	if err != nil || !slices.Equal(list.MissingNodes, unconfirmed) {
		w.t.Fatalf("not confirmed by %v, want %v: %v", list.MissingNodes, unconfirmed, err)
	}
	return list
}

// wantRates checks the overridden rate of each node in ams, iad and ord.
func (w *world) wantRates(want string) {
	w.t.Helper()
	var got []string
	for _, n := range slices.Concat(w.ams, w.iad, w.ord) {
		rate := "-"
		if targets, _ := n.Client().Targets(w.t.Context()); len(targets) > 0 && targets[0].Override != nil {
			rate = fmt.Sprint(targets[0].Override.RPS)
		}
		got = append(got, rate)
	}
	if strings.Join(got, " ") != want {
		w.t.Errorf("the rates are %v, want %s", got, want)
	}
}

func TestNodeFollowsTheLatestLimitThatCoversIt(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		if list := w.limit(w.ams[0], "", 1); !list.OnlyThisNode || fmt.Sprint(list.LeftOut) != "[ams-2 region iad region ord]" {
			t.Errorf("got %+v", list)
		}
		w.wantRates("1 - - - -")
		w.limit(w.iad[1], client.ScopeFleet, 2)
		w.limit(w.ams[1], client.ScopeRegion, 3)
		w.limit(w.ams[1], client.ScopeNode, 4)
		w.limit(w.iad[0], client.ScopeNode, 0)
		w.wantRates("3 4 - 2 2")
		for _, n := range []*nodetest.Node{w.ams[1], w.iad[0]} {
			n.Kill(nodetest.ProcessDeath)
			n.Start()
		}
		time.Sleep(time.Minute)
		w.wantRates("3 4 - 2 2")
		w.limit(w.ord[0], client.ScopeFleet, 0)
		time.Sleep(time.Minute)
		w.wantRates("- - - - -")
	})
}

func TestNodeOnANewDiskAppliesTheLimitBeforeItSends(t *testing.T) {
	for size, scope := range map[int]string{1: client.ScopeRegion, 2: client.ScopeFleet} {
		run(t, size, func(_ *testing.T, w *world) {
			w.limit(w.ams[0], scope, 0.01)
			time.Sleep(time.Minute)
			for _, n := range w.ams {
				n.Kill(nodetest.ProcessDeath)
				n.Disk = nodetest.NewDisk()
			}
			for _, n := range w.ams {
				n.Start()
			}
			w.submitSome(w.ams[0])
			time.Sleep(30 * time.Second)
			w.wantRuns(size) // the first job of each node
		})
	}
}

func TestCutOffNodesCatchUpWithLimitsButKeepTheirLaterOnes(t *testing.T) {
	run(t, 2, func(_ *testing.T, w *world) {
		whileCutOff := func(command func()) {
			for _, n := range slices.Concat(w.ams, w.iad) {
				w.Net.Cut(n.Machine, w.ord[0].Machine)
			}
			command()
			time.Sleep(time.Minute)
			for _, n := range slices.Concat(w.ams, w.iad) {
				w.Net.Heal(n.Machine, w.ord[0].Machine)
			}
			time.Sleep(time.Minute)
		}
		whileCutOff(func() { w.limit(w.ams[0], client.ScopeFleet, 2, "region ord") })
		w.wantRates("2 2 2 2 2")
		whileCutOff(func() { w.limit(w.ams[0], client.ScopeFleet, 0, "region ord") })
		w.wantRates("- - - - -")
		whileCutOff(func() {
			w.limit(w.ams[0], client.ScopeFleet, 3, "region ord")
			time.Sleep(time.Second)
			w.limit(w.ord[0], client.ScopeNode, 4)
		})
		w.wantRates("3 3 3 3 4")
	})
}
