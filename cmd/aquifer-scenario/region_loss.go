package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

const (
	// failoverLimit is how soon after the loss of a region its jobs must have finished.
	failoverLimit = 90 * time.Second
	// defaultTakeover is the default of AQUIFER_TAKEOVER_SECONDS.
	defaultTakeover = time.Minute
)

// regionLossCmd runs the scenarios in which a fleet with the settings of the Fly.io recipe loses ams.
type regionLossCmd struct {
	roundFlags
	Script string   `help:"The recipe's script." default:"deploy/fly/deploy.sh" type:"path"`
	Only   []string `help:"Run only these scenarios." enum:"killed,cut-off,drained,drained-without-valkey"`
	Rate   float64  `help:"Jobs a second, besides the ordered ones." default:"5"`
}

// Validate checks the flags.
func (c *regionLossCmd) Validate() error {
	if c.Rate <= 0 || c.Parallel < 1 {
		return errors.New("--rate and --parallel must be positive")
	}
	return nil
}

// lossScenario is one way to lose ams.
type lossScenario struct {
	name          string
	withoutValkey bool
	lose          func(*lossRun, context.Context) error
	returns       bool // once its jobs have finished elsewhere
}

// Run runs the scenarios, and reports them as the chaos command does.
func (c *regionLossCmd) Run(ctx context.Context, s commandline.Streams) error {
	var rounds []round
	for _, it := range []lossScenario{
		{name: "killed", lose: (*lossRun).killRegion},
		{name: "cut-off", lose: (*lossRun).cutRegion, returns: true},
		{name: "drained", lose: (*lossRun).drainRegion},
		{name: "drained-without-valkey", lose: (*lossRun).drainRegion, withoutValkey: true},
	} {
		if c.Only == nil || slices.Contains(c.Only, it.name) {
			r := &lossRun{cmd: c, lossScenario: it}
			rounds = append(rounds, round{name: it.name, maxAckWait: failoverLimit, provider: "gossip", ownFleet: r.run})
		}
	}
	return c.run(ctx, rounds, c.Rate, s)
}

// script plays the scenario while the steady load runs.
func (r *lossRun) script(ctx context.Context) error {
	var early []entry // the jobs that were acknowledged before the loss
	return inOrder(
		r.submitDelayed,
		after(8*time.Second),
		func(ctx context.Context) error {
			early = slices.DeleteFunc(r.ledger.snapshot(), func(e entry) bool { return e.Job == "" })
			r.lostAt = time.Now()
			return r.lose(r, ctx)
		},
		func(ctx context.Context) error {
			return inOrder(r.awaitFailover(early), r.revisit(early), r.expect(r.audit(early, ord, iad)))(ctx)
		},
		func(ctx context.Context) error {
			if !r.returns {
				return nil
			}
			r.fleet.net.link(client, ams).heal(ctx)
			return inOrder(r.fleet.heal, r.fleet.awaitAllLive, after(10*time.Second), r.expect(r.audit(early, ord, iad, ams)))(ctx)
		},
	)(ctx)
}

// allow records that the nodes of a region may cause repeats from the loss until the given time.
func (r *lossRun) allow(cause string, region endpoint, until time.Time) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.fleet.nodes[region] {
		r.disturbed = append(r.disturbed, disturbance{What: cause, Place: m.id, From: r.lostAt, Until: until})
	}
}

func (r *lossRun) killRegion(ctx context.Context) error {
	for _, m := range r.fleet.nodes[ams] {
		m.kill()
	}
	r.allow(caseDied, ams, time.Now())
	defer r.fleet.unlist(ams)
	return pause(ctx, 10*time.Second) // until Fly.io notices
}

// cutRegion leaves ams only the target and the receiver. It cannot copy outcomes, and must stop before its jobs can be taken.
func (r *lossRun) cutRegion(context.Context) error {
	r.allow(caseNotCopied, ams, r.lostAt.Add(defaultTakeover-2*slack))
	r.allow(caseKeyAgain, ams, r.lostAt.Add(slack)) // the acknowledgement is lost
	return errors.Join(r.fleet.net.drop(client, ams), r.fleet.net.drop(ams, client), r.fleet.cutOff(ams))
}

func (r *lossRun) drainRegion(ctx context.Context) error {
	_ = r.expect(r.fleet.operate(ord, "regions", "drain", string(ams), "--wait"))(ctx) // the stop shows what a failed drain costs
	r.observed = append(r.observed, fmt.Sprintf("the drain took %.1f s", time.Since(r.lostAt).Seconds()))
	if r.withoutValkey { // iad learns an idempotency key only when its job arrives
		r.allow(caseKeyAgain, iad, time.Now())
	}
	var stops []step
	for _, m := range r.fleet.nodes[ams] {
		if m.Ready(ctx) {
			r.unmet = append(r.unmet, fmt.Sprintf("%s is ready after the drain", m.id))
		}
		stops = append(stops, do(m.terminate))
	}
	defer r.fleet.unlist(ams)
	return together(stops...)(ctx)
}
