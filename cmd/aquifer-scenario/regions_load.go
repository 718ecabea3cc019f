package main

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

const (
	// giveUpAfter bounds how long a client repeats one request, and repeatAfter is its pause after an error.
	giveUpAfter = 2 * time.Minute
	repeatAfter = 500 * time.Millisecond
)

// The phases of the failover, in order.
const (
	phaseHealthy    = "healthy"
	phaseTargetDown = "target fails in ord"
	phaseCutOff     = "and iad is cut off"
	phaseHealed     = "both healed"
)

// proxyRecord is one client's request to POST /proxy, with all its repeats.
type proxyRecord struct {
	phase, method, user, key string
	entered                  endpoint
	intoPhase                time.Duration // from the start of the phase to that of the request

	servedBy   endpoint
	errors     []int // the status of each failed try; 0 if there was no complete response
	took       time.Duration
	acked      bool // a try got a 200
	hasResult  bool
	executions int
}

// jobJSON returns a job for a path of the target.
func (f *regionalFleet) jobJSON(user, key, method, path string) []byte {
	body, _ := json.Marshal(map[string]string{ // A map of strings always encodes.
		"user_id": user, "idempotent_key": key, "method": method, "url": f.target.url + path, "webhook_url": f.target.url + "/webhook",
	})
	return body
}

// send sends the request to a node of its region, and repeats it with the same key after each error.
func (f *regionalFleet) send(ctx context.Context, r *proxyRecord, node int) {
	ctx, cancel := context.WithTimeout(ctx, giveUpAfter)
	defer cancel()
	body := f.jobJSON(r.user, r.key, r.method, "/work/"+r.key)
	url := "http://" + f.nodes[r.entered][node%nodesPerRegion].Addr + "/proxy"
	start := time.Now()
	for range ctxtime.Rounds(ctx, repeatAfter) {
		resp, err := harness.Request{Method: http.MethodPost, URL: url, Body: body}.Send(ctx, f.http, giveUpAfter)
		if err != nil {
			resp.Status = 0
		}
		if resp.OK() {
			r.acked, r.hasResult = true, strings.Contains(string(resp.Body), resultOf(r.key))
			r.servedBy = cmp.Or(endpoint(resp.Header.Get("X-Aquifer-Served-By-Region")), r.entered)
			break
		}
		r.errors = append(r.errors, resp.Status)
	}
	r.took = time.Since(start)
}

// awaitClosedBreakers ends the target's failures, and waits until every region serves the requests of many users itself.
func (f *regionalFleet) awaitClosedBreakers(ctx context.Context) error {
	f.target.failFor()
	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	const users = 12 // enough that each node owns one
	for _, region := range allRegions() {
		for user := 0; user < users && ctx.Err() == nil; {
			r := proxyRecord{method: http.MethodGet, user: fmt.Sprint("user-", user), key: rand.Text(), entered: region}
			f.send(ctx, &r, user)
			if r.servedBy == region {
				user++
			}
		}
	}
	return ctx.Err()
}

func (f *regionalFleet) beginPhase(ctx context.Context, phase string) error {
	switch phase {
	case phaseTargetDown:
		f.target.failFor(ord)
	case phaseCutOff:
		return f.cutOff(iad)
	case phaseHealed:
		return f.heal(ctx)
	}
	return nil
}

// failover sends GET and POST jobs into all regions at a steady rate while it goes through the given phases.
func (f *regionalFleet) failover(ctx context.Context, phaseLength time.Duration, rate float64, phases ...string) ([]proxyRecord, error) {
	var sent []*proxyRecord
	var clients sync.WaitGroup
	defer clients.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	tick := time.NewTicker(time.Duration(float64(time.Second) / rate))
	defer tick.Stop()
	n := 0
	for _, phase := range phases {
		if err := f.beginPhase(ctx, phase); err != nil {
			return nil, err
		}
		for start := time.Now(); time.Since(start) < phaseLength && ctx.Err() == nil; <-tick.C {
			n++
			for _, region := range allRegions() {
				r, node := &proxyRecord{
					phase: phase, intoPhase: time.Since(start), method: []string{http.MethodGet, http.MethodPost}[n%2], entered: region,
					user: fmt.Sprint("user-", n%37), key: fmt.Sprint(region, "-", n),
				}, n/2
				sent = append(sent, r)
				clients.Go(func() { f.send(ctx, r, node) })
			}
		}
	}
	clients.Wait()
	records := make([]proxyRecord, len(sent))
	for i, r := range sent {
		r.executions = f.target.executions(r.key)
		records[i] = *r
	}
	return records, ctx.Err()
}

// sameKeyResult is the outcome of many clients sending one idempotency key.
type sameKeyResult struct {
	situation    string
	sharedClaims bool
	clients      int
	acked        int
	repeated     int // clients that got an error first
	executions   int
}

// sameKey sends one POST job from many clients, spread over all nodes, in three situations.
func (f *regionalFleet) sameKey(ctx context.Context, clients int) ([]sameKeyResult, error) {
	var results []sameKeyResult
	for i, s := range []struct {
		name    string
		gap     time.Duration // between the regions
		failing []endpoint
	}{
		{"all regions at once", 0, nil},
		{"one region after another, 2 s apart", 2 * time.Second, nil},
		{"at once, and only ams can reach the target", 0, []endpoint{ord, iad}},
	} {
		if err := f.awaitAllLive(ctx); err != nil {
			return nil, err
		}
		f.target.failFor(s.failing...)
		records := make([]proxyRecord, clients)
		var group sync.WaitGroup
		for n := range records {
			region := n % len(allRegions())
			records[n] = proxyRecord{method: http.MethodPost, user: "ada", key: fmt.Sprint("same-key-", i), entered: allRegions()[region]}
			group.Go(func() {
				ctxtime.Sleep(ctx, time.Duration(region)*s.gap)
				f.send(ctx, &records[n], n)
			})
		}
		group.Wait()
		f.target.failFor()
		ctxtime.Sleep(ctx, 2*time.Second) // A second job that was queued would run now.
		result := sameKeyResult{situation: s.name, sharedClaims: f.sharedClaims, clients: clients, executions: f.target.executions(records[0].key)}
		for _, r := range records {
			if r.acked {
				result.acked++
			}
			if len(r.errors) > 0 {
				result.repeated++
			}
		}
		results = append(results, result)
	}
	return results, ctx.Err()
}
