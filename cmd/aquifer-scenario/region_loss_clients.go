package main

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// submitAt sends a new job to a region until it is acknowledged.
func (r *lossRun) submitAt(ctx context.Context, region endpoint, key, user string) {
	l := r.load
	l.balancer = r.local[region]
	r.ledger.send(key, user, time.Now(), time.Now())
	l.submitUntilAcked(ctx, key, user)
}

// submitDelayed leaves jobs in ams that are still waiting when they move.
func (r *lossRun) submitDelayed(ctx context.Context) error {
	var clients []step
	for n := range 10 {
		for _, suffix := range []string{lateSuffix, parkedSuffix} {
			clients = append(clients, func(ctx context.Context) error {
				r.submitAt(ctx, ams, fmt.Sprint("held-", n, suffix), fmt.Sprint("user-", n))
				return ctx.Err()
			})
		}
	}
	return together(clients...)(ctx)
}

// submitInOrder sends the jobs of order key number k while active lasts. Some are delayed, so that others always wait behind them.
// The client of an odd number stops before the loss, and its jobs all wait until they have moved.
func (r *lossRun) submitInOrder(ctx, active context.Context, home endpoint, k int) {
	const backlog = 5
	stops := k%2 == 1
	for n := 0; (!stops || n < backlog) && pause(active, time.Second) == nil; n++ {
		key := fmt.Sprintf("order-%s-%d%s%d", home, k, orderSeparator, n)
		if stops && n == 0 {
			key += lateSuffix
		} else if n%backlog == 0 {
			key += delayedSuffix
		}
		r.submitAt(ctx, home, key, fmt.Sprint("user-", k))
	}
}

// orderFaults checks the order of the last execution of each job. The verdict has judged the earlier ones as repeats.
func orderFaults(entries []entry) []string {
	for i, e := range entries {
		own := slices.DeleteFunc(e.executions(), func(c event) bool { return c.Job != e.Job })
		entries[i].Calls = own[max(len(own)-1, 0):]
	}
	return overtakes(entries)
}

func (r *lossRun) lookUp(ctx context.Context, at backend, e entry) (harness.Response, error) {
	return harness.Request{Method: http.MethodGet, URL: at.url + "/jobs/" + e.Job}.Send(ctx, r.fleet.http, callTimeout)
}

// poll reads random jobs in all regions until ctx ends, or until a node denies one.
func (r *lossRun) poll(ctx context.Context) error {
	for range ctxtime.Rounds(ctx, 250*time.Millisecond) {
		e, at := r.ledger.entry(rand.IntN(r.ledger.Len())), r.balancer.pick()
		if e.Job == "" {
			continue
		}
		resp, _ := r.lookUp(ctx, at, e) // the status is 0 after an error
		if resp.Status == http.StatusNotFound {
			return fmt.Errorf("%s responded with 404 after %d ms: %s", at.node, time.Since(e.Sent).Milliseconds(), describe(&e, nil))
		}
		if !resp.OK() && ctx.Err() == nil {
			r.ledger.fail(fmt.Sprint("poll: ", resp.Status))
		}
	}
	return nil
}

// awaitFailover requires that the webhook of each early job arrives within failoverLimit.
func (r *lossRun) awaitFailover(early []entry) step {
	due := slices.DeleteFunc(slices.Clone(early), func(e entry) bool {
		return has(e.Key, parkedSuffix) || !r.withoutValkey && !e.Receipts[0].Replicated
	})
	return func(ctx context.Context) error {
		return await(ctx, time.Until(r.lostAt.Add(failoverLimit)), func(context.Context) error {
			left := slices.DeleteFunc(slices.Clone(due), func(e entry) bool {
				return slices.ContainsFunc(r.ledger.entry(r.ledger.number(e.Key)).Hooks, r.isFinal)
			})
			if len(left) > 0 {
				return fmt.Errorf("%d of %d jobs have not ended %v after the loss, such as %s", len(left), len(due), failoverLimit, describe(&left[0], nil))
			}
			r.observed = append(r.observed, fmt.Sprintf("%d earlier jobs had ended %.0f s after the loss", len(due), time.Since(r.lostAt).Seconds()))
			return nil
		})
	}
}

// isFinal reports whether the other regions can learn of a webhook, which they cannot while ams is cut off.
func (r *lossRun) isFinal(hook event) bool {
	return !r.returns || regionOf(string(hook.Node)) != ams || hook.At.Before(r.lostAt.Add(slack))
}

// revisit submits the early jobs again, and cancels the parked ones.
func (r *lossRun) revisit(early []entry) step {
	var clients []step
	for i, e := range early {
		if r.withoutValkey && regionOf(string(e.Owner)) == ord { // iad does not have its idempotency key
			continue
		}
		clients = append(clients, inOrder(after(time.Duration(i)*50*time.Millisecond), func(ctx context.Context) error {
			l := r.load
			l.submitUntilAcked(ctx, e.Key, e.User)
			if l.balancer = r.balancer; has(e.Key, parkedSuffix) {
				l.cancel(ctx, e.Key)
			}
			return ctx.Err()
		}))
	}
	return together(clients...)
}

// audit requires that each of the regions shows the early jobs as ended.
func (r *lossRun) audit(early []entry, regions ...endpoint) step {
	var readers []step
	for _, region := range regions {
		for part := range slices.Chunk(early, 20) {
			var reads []step
			for _, e := range part {
				reads = append(reads, r.showsEnded(r.local[region].pick(), e))
			}
			readers = append(readers, inOrder(reads...))
		}
	}
	return together(readers...)
}

func (r *lossRun) showsEnded(at backend, e entry) step {
	return func(ctx context.Context) error {
		resp, err := r.lookUp(ctx, at, e)
		var found struct {
			Status job.Status `json:"status"`
		}
		if err == nil && (json.Unmarshal(resp.Body, &found) != nil || !found.Status.Ended()) {
			err = fmt.Errorf("%s shows %d %.200s for %s", at.node, resp.Status, resp.Body, describe(&e, nil))
		}
		return err
	}
}
