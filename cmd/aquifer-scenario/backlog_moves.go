package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// rateWindow is the time over which a rate is measured.
const rateWindow = 6 * time.Second

// moveLimit is the time in which the backlog must move: fly.toml's timeout for 100,000 jobs, and a third of it for a small backlog.
func (r *backlogRun) moveLimit() time.Duration {
	seconds, _ := strconv.Atoi(r.home[0].Env["AQUIFER_SHUTDOWN_TIMEOUT_SECONDS"]) // the node has accepted it
	return time.Duration(max(seconds*r.size/100_000, seconds/3)) * time.Second
}

// handOff stops a node, which must leave no job on its disk.
func (r *backlogRun) handOff(m *member) step {
	return func(ctx context.Context) error {
		took, err := timeStep(ctx, do(func() error { return m.Stop(r.moveLimit() + 10*time.Second) }))
		if err != nil {
			return err
		}
		log, err := os.ReadFile(filepath.Join(m.Dir, m.Name+".log"))
		left := regexp.MustCompile(`"left_on_disk":\d+`).Find(log)
		r.report(bytes.HasSuffix(left, []byte(":0")), "%s stopped after %v with %s", m.id, took, left)
		return err
	}
}

func (r *backlogRun) stopFirstNode(ctx context.Context) error { return r.handOff(r.home[0])(ctx) }

func (r *backlogRun) roll(ctx context.Context) error {
	var steps []step
	for _, m := range r.home {
		steps = append(steps, r.handOff(m), m.start, r.awaitCluster)
	}
	return inOrder(steps...)(ctx)
}

func (r *backlogRun) jobRate(ctx context.Context) float64 {
	before := r.called()
	took, _ := timeStep(ctx, after(rateWindow)) // the next step reports a cancellation
	return float64(r.called()-before) / took.Seconds()
}

func (r *backlogRun) rollUnderBacklog(ctx context.Context) error {
	before := r.jobRate(ctx)
	if err := r.roll(ctx); err != nil {
		return err
	}
	rolledAt, rate := time.Now(), 0.0
	for rate < 0.8*before && time.Since(rolledAt) < time.Minute && ctx.Err() == nil {
		rate = r.jobRate(ctx)
	}
	r.report(rate >= 0.8*before, "%.1f jobs a second before the restarts, and %.1f after %.0f s", before, rate, time.Since(rolledAt).Seconds())
	var oneEach []int
	for user := range r.owners {
		oneEach = append(oneEach, r.ledger.Add(backlogJob{user: user}))
	}
	if err := r.submitBulk(r.home[0], oneEach)(ctx); err != nil {
		r.report(true, "each user then sent a job, and %v", err)
	}
	if r.missed {
		return nil
	}
	err := r.awaitSettled(ctx)
	r.report(err == nil, "the jobs had stopped moving after %.0f s", time.Since(rolledAt).Seconds())
	return errors.Join(err, r.submitBulk(r.home[0], oneEach)(ctx))
}

// awaitSettled waits until the node that restarted last gains no more jobs.
func (r *backlogRun) awaitSettled(ctx context.Context) error {
	last := r.home[len(r.home)-1:]
	return await(ctx, r.moveLimit(), func(ctx context.Context) error {
		before := unfinishedJobs(ctx, last)
		if err := pause(ctx, rateWindow); err != nil || unfinishedJobs(ctx, last) <= before {
			return err
		}
		return errors.New("jobs are still moving")
	})
}

// unfinishedJobs counts the due and the delayed jobs of the nodes that respond.
func unfinishedJobs(ctx context.Context, nodes []*member) (total int) {
	gauges := regexp.MustCompile(`(?m)^aquifer_(?:backlog|delayed)_jobs\b.* (\S+)$`)
	for _, m := range nodes {
		resp, _ := harness.Get(ctx, "http://"+m.Addr+"/metrics")
		for _, match := range gauges.FindAllSubmatch(resp.Body, -1) {
			value, _ := strconv.ParseFloat(string(match[1]), 64)
			total += int(value)
		}
	}
	return total
}

// rollUnderOrderKeys gives each order key a second job after the restarts, when its first one may be on another node.
func (r *backlogRun) rollUnderOrderKeys(ctx context.Context) error {
	var commands [2]int
	var took [2]time.Duration
	for i, prepare := range []step{r.liftRate, inOrder(r.roll, r.loadOrderKeys)} {
		if err := inOrder(prepare, after(2*rateWindow))(ctx); err != nil {
			return err
		}
		count, err := r.commandsAtRest(ctx)
		if err != nil {
			return err
		}
		commands[i] = count / int(rateWindow.Seconds())
		jobs := r.addJobs(100, backlogJob{user: "another-user", orderKey: "account"})
		if took[i], err = timeStep(ctx, inOrder(r.submitBulk(r.home[0], jobs), r.awaitDueJobs)); err != nil {
			return err
		}
	}
	r.report(commands[1] <= 2*commands[0], "%d Valkey commands a second before the restarts, and %d after", commands[0], commands[1])
	r.report(took[1] <= 2*took[0]+2*time.Second, "another user's 100 ordered jobs took %v before, and %v after", took[0], took[1])
	return nil
}

// commandsAtRest counts Valkey's commands in the first rateWindow in which no job returns to its owner.
func (r *backlogRun) commandsAtRest(ctx context.Context) (count int, err error) {
	err = await(ctx, r.moveLimit(), func(ctx context.Context) (err error) {
		before := unfinishedJobs(ctx, r.home[:1])
		count, err = r.valkeyGrowth(ctx, "total_commands_processed", after(rateWindow))
		if err == nil && unfinishedJobs(ctx, r.home[:1]) != before {
			return errors.New("jobs are still moving")
		}
		return err
	})
	return count, err
}

func (r *backlogRun) killHome() {
	for _, m := range r.home {
		m.kill()
	}
	r.fleet.unlist(ams)
}

func (r *backlogRun) drainRegion(ctx context.Context) error {
	took, err := timeStep(ctx, r.fleet.operateWithin(r.moveLimit(), iad, "regions", "drain", string(ams), "--wait"))
	left := unfinishedJobs(ctx, r.home)
	r.report(left == 0, "the drain left %d jobs after %v", left, took)
	r.killHome()
	return err
}

func (r *backlogRun) loseRegion(ctx context.Context) error {
	const goal = 75 * time.Second
	r.killHome()
	r.lostAt = time.Now()
	if err := pause(ctx, slack); err != nil {
		return err
	}
	before := r.called()
	err := await(ctx, goal+2*patience, func(context.Context) error {
		if r.called() == before {
			return fmt.Errorf("no due job has run after %.0f s", time.Since(r.lostAt).Seconds())
		}
		return nil
	})
	if err != nil {
		return err
	}
	r.report(time.Since(r.lostAt) <= goal, "the first due job ran after %.0f s", time.Since(r.lostAt).Seconds())
	return await(ctx, r.moveLimit(), inOrder(after(time.Second), func(ctx context.Context) error {
		if missing := r.size - unfinishedJobs(ctx, r.running()) - r.called(); missing > 0 {
			return fmt.Errorf("%d jobs have not arrived after %.0f s", missing, time.Since(r.lostAt).Seconds())
		}
		r.report(true, "all jobs had arrived after %.0f s", time.Since(r.lostAt).Seconds())
		return nil
	}))
}

func (r *backlogRun) restartLoneNode(ctx context.Context) error {
	m, next := r.home[0], r.ledger.Add(backlogJob{user: backlogUser(0)})
	took, err := timeStep(ctx, inOrder(do(m.terminate), m.start, eventually(r.submitOne(m, next))))
	r.report(took <= patience, "the region accepted no job for %v", took)
	return err
}
