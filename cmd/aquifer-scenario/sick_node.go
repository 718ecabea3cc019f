package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

// sickNodeCmd runs the scenarios in which one node has a fault, and the clients of its peers must hardly notice.
type sickNodeCmd struct {
	roundFlags
	Old  string   `help:"Mix in this binary of the last release, as the sick node and then as its peers. Only that release's guarantees are checked." type:"existingfile"`
	Only []string `help:"Scenarios to run; all but disk-stalled if empty." placeholder:"NAME,..."`
	List bool     `help:"List the scenarios and run none."`
}

// Validate checks the flags.
func (c *sickNodeCmd) Validate() error {
	if c.Parallel < 1 {
		return errors.New("--parallel must be positive")
	}
	return checkNames(c.Only, releaseMix{}.scenarios())
}

// Run runs the scenarios, and reports them as the chaos command does.
func (c *sickNodeCmd) Run(ctx context.Context, s commandline.Streams) error {
	if c.List {
		listScenarios(s.Out, releaseMix{}.scenarios())
		return nil
	}
	mixes := []releaseMix{{}}
	if c.Old != "" {
		mixes = []releaseMix{{suffix: "+old-node", old: c.Old, sickIsOld: true}, {suffix: "+old-peers", old: c.Old}}
	}
	var rounds []round
	for _, mix := range mixes {
		for _, it := range mix.scenarios() {
			if !slices.Contains(c.Only, it.name) && (len(c.Only) > 0 || it.ownVolume) {
				continue
			}
			it.name += mix.suffix
			it.maxAckWait = 45 * time.Second
			r := round{scenario: it, provider: "gossip"}
			if it.replicated {
				r.replication = &replicationSetup{store: "pebble"}
			}
			rounds = append(rounds, r)
		}
	}
	return c.run(ctx, rounds, 0, s)
}

// releaseMix says which nodes run the last release. In the zero value, none does.
type releaseMix struct {
	suffix    string // of the scenarios' names
	old       string // path of the program
	sickIsOld bool
}

// sickCluster is a testbed with one sick node. The ledger checks the guarantees that every release gives. The requests that
// measure the fault's cost go to a backend of their own.
type sickCluster struct {
	*testbed
	sick, peer *member
	mixed      bool
	backend    *countingBackend
	owned      *batch // its tenants belong to the sick node
}

// script returns the script that runs a scenario's steps in a sickCluster.
func (mix releaseMix) script(steps func(*sickCluster) step) func(*testbed) []step {
	return func(w *testbed) []step {
		c := &sickCluster{testbed: w, peer: w.members[0], sick: w.members[1], mixed: mix.old != "", owned: w.newBatch("before", batchTenants)}
		for _, m := range w.members {
			if c.mixed && (m == c.sick) == mix.sickIsOld {
				m.Path = mix.old
			}
		}
		return []step{func(ctx context.Context) (err error) {
			if c.backend, err = newCountingBackend(); err != nil {
				return err
			}
			return errors.Join(steps(c)(ctx), c.backend.stop())
		}}
	}
}

// begin starts the cluster, and leaves finished jobs of the sick node's tenants on that node.
func (c *sickCluster) begin(ctx context.Context) error {
	return inOrder(c.launch(min(c.size, initialNodes)), c.owned.ownedBy(c.sick), c.owned.submit(c.peer, 0), c.owned.finished(0), after(time.Second))(ctx)
}

// expectNone reports how many requests or jobs came to harm. Any fails the scenario, unless the cluster has nodes of the last release.
func (c *sickCluster) expectNone(harmed int, what string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if text := fmt.Sprintf("%d of %d %s", harmed, probeCount, what); harmed > 0 && !c.mixed {
		c.unmet = append(c.unmet, text)
	} else {
		c.observed = append(c.observed, text)
	}
}
