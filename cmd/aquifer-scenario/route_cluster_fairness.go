package main

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

const (
	keyedPool = "backends: [{url: %q, api_key_env: MODEL_API_KEY}]"
	quotaRPM  = 240

	maxRejections = 5
	tolerance     = 0.2 // of one node's figure
)

// oneAndThree plays the same work on one node and on three, side by side. No call may fail.
func oneAndThree[T any](ctx context.Context, s clusterSetup, route string, play func(*clusterRun, *T) error) (one, three T, err error) {
	on := func(s clusterSetup, nodes int, figures *T) step {
		s.nodes = nodes
		return do(func() error {
			return s.run(ctx, route, func(r *clusterRun) error {
				err := play(r, figures)
				_, missed := r.verdict()
				return errors.Join(err, missed)
			})
		})
	}
	err = together(on(s, 1, &one), on(s, 3, &three))(ctx)
	return one, three, err
}

func requireClose(what string, one, three []float64) error {
	ok := slices.EqualFunc(one, three, func(a, b float64) bool { return math.Abs(b-a) <= tolerance*a })
	return require(ok, "%s differ from one node's by more than %g %%", what, 100*tolerance)
}

// sharedQuota has seven users make 20 calls each, and a light user 8, on an API key whose quota is nearly spent.
func sharedQuota(ctx context.Context, s clusterSetup) (string, error) {
	type figures struct {
		rejected int
		finished [7]float64 // seconds, sorted
		waits    [8]float64 // of the light user, in seconds
	}
	one, three, err := oneAndThree(ctx, s, keyedPool, func(r *clusterRun, f *figures) error {
		users, err := r.users(ctx, 5, 2, 1)
		r.model.Limiter = &llmsim.Quota{Style: llmsim.OpenAI{}, Requests: llmsim.PerMinute(quotaRPM).Spent(quotaRPM - 8), Tokens: llmsim.PerMinute(1e7)}
		r.callOnce(ctx, r.members[0].Addr, r.add(callRecord{user: users[0]})) // a burst on an unknown quota draws 429s on one node too
		begin := time.Now()
		heavy := staggered(140, 20*time.Millisecond, func(i int) {
			r.callOnce(ctx, r.members[i%r.size].Addr, r.add(callRecord{user: users[1+i%7]}))
			r.mu.Lock()
			defer r.mu.Unlock()
			f.finished[i%7] = time.Since(begin).Seconds()
		})
		light := staggered(len(f.waits), 3100*time.Millisecond, func(i int) {
			c := r.add(callRecord{user: users[0]})
			r.callOnce(ctx, r.members[i%r.size].Addr, c)
			f.waits[i] = (time.Since(c.sent) - c.length).Seconds()
		})
		err = errors.Join(err, together(heavy, light)(ctx))
		f.rejected = r.model.Counts().Rejected
		slices.Sort(f.finished[:])
		return err
	})
	const line = "%s: %d 429s; seven users finish after %.1f s; the light user waits at most %.1f s\n"
	alone, clustered := slices.Max(one.waits[:]), slices.Max(three.waits[:])
	text := fmt.Sprintf(line+line, "one node", one.rejected, one.finished, alone, "three nodes", three.rejected, three.finished, clustered)
	return text, errors.Join(err, require(three.rejected <= maxRejections, "more than %d 429s", maxRejections),
		requireClose("the finishing times", one.finished[:], three.finished[:]),
		// A wait also depends on when the call arrives between two permits.
		require(clustered <= (1+tolerance)*alone+60.0/quotaRPM, "the light user waits longer than on one node"))
}

// sharedServer has three users keep 18 calls each outstanding for 40 s, on a server that runs 8 and queues the rest.
func sharedServer(ctx context.Context, s clusterSetup) (string, error) {
	one, three, err := oneAndThree(ctx, s, "url: %q, max_concurrent: auto", func(r *clusterRun, served *[3]float64) error {
		users, err := r.users(ctx, 2, 1)
		r.slots = make([]time.Time, 8)
		end := time.Now().Add(40 * time.Second)
		return errors.Join(err, staggered(3*18, 10*time.Millisecond, func(i int) {
			for ctx.Err() == nil && time.Now().Before(end) {
				r.callOnce(ctx, r.members[i/3%r.size].Addr, r.add(callRecord{user: users[i%3], length: 2 * shortCall}))
				r.mu.Lock()
				served[i%3]++
				r.mu.Unlock()
			}
		})(ctx))
	})
	text := fmt.Sprintf("three users' calls: %.0f on one node, %.0f on three\n", one, three)
	return text, errors.Join(err, requireClose("the shares", one[:], three[:]))
}
