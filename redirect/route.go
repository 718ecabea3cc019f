package redirect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/redirect/internal/tour"
)

// Job is a validated request to POST /proxy or POST /jobs.
type Job struct {
	// Body is the client's JSON.
	Body []byte
	// Key is the idempotency key as the client wrote it. KeyHash identifies it together with its scope and user.
	Key     string
	KeyHash [32]byte
	// Target is the scheme, host and port of the job's URL.
	Target string
	// Idempotent says that the job's HTTP method is safe to execute twice.
	Idempotent bool
	// Region, if set, takes the job unless its key is pinned to another.
	Region string
}

// ErrRedirected is returned for a hop whose key this node has itself redirected.
var ErrRedirected = errors.New("this region has redirected the key to another region")

// ExhaustedError reports that no region has the job.
type ExhaustedError struct {
	Reason     string
	RetryAfter time.Duration
}

// Error implements error.
func (e *ExhaustedError) Error() string { return "no region can serve the request: " + e.Reason }

// UnknownError reports that a region may have the job and did not confirm it.
type UnknownError struct{ Region string }

// Error implements error.
func (e *UnknownError) Error() string {
	return fmt.Sprintf("region %s may have the job and did not confirm it; repeat the request", e.Region)
}

// Route finds the region for a client's request r. If the job's key is pinned, the request goes to that region.
// Otherwise Route calls local, which tries the node's own region and returns true if it kept nothing of the job and
// another region should take it.
//
// Route returns nil, nil if local returned false. Otherwise it returns a Response that the caller must relay, an
// *ExhaustedError, an *UnknownError, or an error of Pins or of r's context. It writes only informational responses to w,
// and does not retain j.Body.
func (rt *Router) Route(w http.ResponseWriter, r *http.Request, j Job, local func() (redirect bool)) (*Response, error) {
	c := &call{rt: rt, w: w, r: r, job: j}
	for abandoned := ""; ; {
		lock, pinned, err := rt.lockKey(r.Context(), j.KeyHash, false)
		if err != nil {
			return nil, err
		}
		unpinned := pinned == ""
		if pinned = cmp.Or(pinned, j.Region); pinned == "" || pinned == abandoned {
			return c.start(lock, pinned != "", local)
		}
		lock.unlock() // The pinned region deduplicates, so repeats go there concurrently.
		resp, outcome := c.hop(tour.Hop{Region: pinned, Phase: tour.Commit}, untilLost)
		switch {
		case outcome == tour.Accepted:
			if !unpinned { // the request may have become a new job, which holds the key for longer
				_ = rt.cfg.Pins.Pin(context.WithoutCancel(r.Context()), j.KeyHash, pinned, rt.pinExpiry(resp))
			}
			rt.metrics.redirect(resultFollowed)
			return resp, nil
		case unpinned && (outcome == tour.Declined || outcome == tour.Unreachable):
		case !j.Idempotent || outcome == tour.Claimed || r.Context().Err() != nil:
			rt.metrics.redirect(tour.Unknown)
			return nil, &UnknownError{Region: pinned}
		}
		abandoned = pinned
	}
}

// pinExpiry returns until when the job behind a region's response can hold its key.
func (rt *Router) pinExpiry(resp *Response) time.Time {
	switch {
	case !resp.fromTarget:
		return time.Now().Add(rt.cfg.PinTTL)
	case resp.exchange.StatusCode/100 == 2:
		return time.Now().Add(max(rt.cfg.CompletedPinTTL, rt.cfg.SucceededPinTTL))
	}
	return time.Now().Add(rt.cfg.CompletedPinTTL)
}

// Accept calls local for a hop from another region, unless this node has redirected the same key: then it returns
// ErrRedirected. Other errors are those of Pins or ctx.
func (rt *Router) Accept(ctx context.Context, keyHash [32]byte, local func()) error {
	lock, pinned, err := rt.lockKey(ctx, keyHash, true)
	if err != nil {
		return err
	}
	defer lock.unlock()
	if pinned != "" {
		return ErrRedirected
	}
	local()
	return nil
}

// lockKey locks a key and reads its pin.
func (rt *Router) lockKey(ctx context.Context, key [32]byte, hop bool) (lock *keyLock, pinned string, err error) {
	if lock, err = rt.keys.lock(ctx, key, hop); err != nil {
		return nil, "", err
	}
	if pinned, err = rt.cfg.Pins.Pinned(ctx, key); err != nil {
		lock.unlock()
		return nil, "", err
	}
	if pinned != "" {
		pinned = cmp.Or(rt.cfg.Successor(pinned), pinned)
	}
	if pinned == rt.cfg.Self {
		pinned = ""
	}
	return lock, pinned, nil
}

// call is one client request that may go to other regions. The request's goroutine owns it.
type call struct {
	rt      *Router
	w       http.ResponseWriter
	r       *http.Request
	job     Job
	visited []string // regions that were sent a hop
	// These rejections concern this request and not its target, so they do not close the gate.
	contested bool // a region was redirecting the same key
	invalid   bool // a region cannot accept the request as it is
}

// start tries the local region and then the others. It releases the lock.
func (c *call) start(lock *keyLock, unpin bool, local func() bool) (*Response, error) {
	defer lock.unlock()
	// A client that hangs up does not cancel its job, here or in another region.
	ctx := context.WithoutCancel(c.r.Context())
	if unpin {
		if err := c.rt.cfg.Pins.Unpin(ctx, c.job.KeyHash); err != nil {
			return nil, err
		}
	}
	if !local() {
		return nil, nil //nolint:nilnil // the local region has the request
	}
	close(lock.touring)
	<-c.rt.probed
	if c.rt.gates.closed(c.job.Target, time.Now()) {
		return nil, c.rt.exhausted(resultGateClosed, "a recent request for this target found no region")
	}
	regions := c.rt.order(c.job)
	if len(regions) == 0 {
		return nil, c.rt.noRegion()
	}
	return c.tour(ctx, tour.New(regions, c.rt.cfg.MaxRegions, c.job.Idempotent))
}

// order returns the live regions in the order in which a job tries them. The key chooses the first region only where
// nothing else keeps two callers with that key from executing the job twice.
func (rt *Router) order(j Job) []string {
	if j.Idempotent || rt.cfg.SharedIdempotency {
		return tour.Nearest(rt.table.candidates())
	}
	return tour.Order(j.Key, rt.table.candidates())
}

// tour makes the hops of t. It pins the key before each one, so a crash leaves a pin to the only region that may have
// the job.
func (c *call) tour(ctx context.Context, t *tour.Tour) (*Response, error) {
	cfg := &c.rt.cfg
	var resp *Response
	var region string
	for hop, ok := t.Next(); ok; hop, ok = t.Next() {
		if hop.Region != region {
			region = hop.Region
			if err := cfg.Pins.Pin(ctx, c.job.KeyHash, region, time.Now().Add(cfg.PinTTL)); err != nil {
				return nil, err
			}
		}
		wait := untilLost
		if t.HasAlternative() {
			wait = untilDown
		}
		var outcome tour.Outcome
		resp, outcome = c.hop(hop, wait)
		t.Record(outcome)
	}
	switch t.Result() {
	case tour.Served:
		if resp.fromTarget {
			// If this write fails, the pin only lasts longer than it must.
			_ = cfg.Pins.Pin(ctx, c.job.KeyHash, region, c.rt.pinExpiry(resp))
		}
		c.rt.metrics.redirect(tour.Served)
		return resp, nil
	case tour.Unknown:
		c.rt.metrics.redirect(tour.Unknown)
		return nil, &UnknownError{Region: region}
	}
	if err := cfg.Pins.Unpin(ctx, c.job.KeyHash); err != nil {
		return nil, err
	}
	return nil, c.failed()
}

// failed returns the error of a tour that left the job in no region.
func (c *call) failed() error {
	switch {
	case c.contested:
		c.rt.metrics.redirect(tour.Exhausted)
		// A random wait keeps the two clients from colliding again.
		return &ExhaustedError{Reason: "another region was redirecting the same key", RetryAfter: time.Duration(1+rand.IntN(5)) * time.Second}
	case c.invalid:
		return c.rt.exhausted(tour.Exhausted, "another region rejected it as invalid or too large")
	}
	c.rt.gates.close(c.job.Target, time.Now(), c.rt.cfg.GateCooldown)
	return c.rt.exhausted(tour.Exhausted, "every region that was tried declined it or could not be reached")
}

// noRegion returns the error of a request that found no live region. If none has ever been live, the fleet is probably still being
// deployed, so the client waits only for the next discovery.
func (rt *Router) noRegion() error {
	if rt.table.wasLive.Load() {
		return rt.exhausted(resultNoRegion, "no other region is live")
	}
	rt.metrics.redirect(resultNoRegion)
	return &ExhaustedError{Reason: "no other region is live yet", RetryAfter: min(rt.cfg.RetryAfter, rt.cfg.PollInterval)}
}

func (rt *Router) exhausted(result tour.Result, reason string) error {
	rt.metrics.redirect(result)
	return &ExhaustedError{Reason: reason, RetryAfter: rt.cfg.RetryAfter}
}
