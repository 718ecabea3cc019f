package redirect

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"slices"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/redirect/internal/tour"
)

// recently is how long a response counts as proof that a node is reachable.
const recently = 250 * time.Millisecond

// hop offers the job to a region. It moves on to the region's next node while the request was certainly not taken.
// The Response is nil unless the outcome is tour.Accepted.
func (c *call) hop(hop tour.Hop) (resp *Response, outcome tour.Outcome) {
	if !slices.Contains(c.visited, hop.Region) {
		c.visited = append(c.visited, hop.Region)
	}
	outcome = tour.Unreachable
	deadline := time.Now().Add(c.rt.cfg.HopTimeout)
	for _, e := range c.rt.table.snapshot()[hop.Region] {
		if !c.reachable(hop.Region, e) {
			if time.Now().After(deadline) {
				break
			}
			continue
		}
		if resp, outcome = c.send(hop, e.url); outcome != tour.Unreachable {
			break
		}
	}
	c.rt.metrics.hops.WithLabelValues(hop.Region, hop.Region, string(hop.Phase), string(outcome)).Inc()
	return resp, outcome
}

// reachable reports whether the job should be sent to a node. A write to a pooled connection succeeds even if the route
// is gone, and would pin a non-idempotent job to a dead region. So such a job first probes a node that was not heard
// from recently.
func (c *call) reachable(region string, e endpoint) bool {
	if e.live && (c.job.Idempotent || time.Since(e.heard) < recently) {
		return true
	}
	return !c.job.Idempotent && c.rt.probe(context.WithoutCancel(c.r.Context()), region, e.url, connectTimeout)
}

// send sends the job to one node.
func (c *call) send(hop tour.Hop, url string) (*Response, tour.Outcome) {
	rt, ctx, path := c.rt, c.r.Context(), c.r.URL.Path
	if ctx.Err() != nil { // The client is gone. The region queues the job and delivers the result by webhook.
		ctx, hop.Phase = context.WithoutCancel(ctx), tour.Commit
		if path == "/proxy" { // Every other route already queues the job, and may exist to keep the job from an older node.
			path = "/jobs"
		}
	}
	body, err := hopBody(c.job.Body, hopFields{
		OriginMachineID: rt.cfg.NodeID, OriginRegion: rt.cfg.Self, VisitedRegions: append([]string{rt.cfg.Self}, c.visited...),
		RerouteCount: len(c.visited), DirectOnly: hop.Phase == tour.Direct,
	})
	if err != nil {
		c.invalid = true
		return nil, tour.Declined
	}
	hinted, stopHints := cluster.PassEarlyHints(ctx, c.w)
	x, err := rt.roundTrip(hinted, c.r, url+path, body)
	stopHints()
	switch {
	case err != nil && ctx.Err() != nil: // The client left, which says nothing about the node.
		return nil, tour.Claimed
	case errors.Is(err, errNotSent):
		rt.markDown(hop.Region, url, err)
		return nil, tour.Unreachable
	case err != nil:
		rt.markDown(hop.Region, url, err)
		return nil, tour.Silent
	}
	rt.table.update(hop.Region, url, func(e *endpoint) { e.heard = time.Now() })
	if accepted(x.Response) {
		return x.accept(hop.Region), tour.Accepted
	}
	why := x.reject()
	outcome := classify(x.Response, why)
	c.contested = c.contested || why.Redirected
	c.invalid = c.invalid || x.StatusCode == http.StatusBadRequest || x.StatusCode == http.StatusRequestEntityTooLarge
	rt.cfg.Logger.DebugContext(ctx, "hop rejected", "region", hop.Region, "status", x.StatusCode, "error", why.Error)
	if outcome == tour.Unreachable {
		rt.markDown(hop.Region, url, fmt.Errorf("POST %s returned %d: %.200s", path, x.StatusCode, why.Error))
	}
	return nil, outcome
}

var (
	errNotSent = errors.New("could not connect")
	errTimeout = errors.New("no response in time")
)

// exchange is a response of another region. Its hop timeout runs until accept or reject is called.
type exchange struct {
	*http.Response
	timeout *time.Timer
	cancel  context.CancelCauseFunc
}

// roundTrip sends a signed request with the method of the client's request and the headers that affect a job. The error
// wraps errNotSent if the request never had a connection.
func (rt *Router) roundTrip(ctx context.Context, client *http.Request, url string, body []byte) (*exchange, error) {
	var connected atomic.Bool
	ctx, cancel := context.WithCancelCause(ctx)
	traced := httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	req, err := http.NewRequestWithContext(traced, client.Method, url, bytes.NewReader(body))
	if err != nil {
		cancel(nil)
		return nil, fmt.Errorf("%w: %w", errNotSent, err)
	}
	req.Header = cluster.Carried(client.Header)
	req.Header.Set("User-Agent", "aquifer")
	rt.cfg.Seal.Sign(req, "", body)
	x := &exchange{cancel: cancel, timeout: time.AfterFunc(rt.cfg.HopTimeout, func() { cancel(errTimeout) })}
	if x.Response, err = rt.transport.RoundTrip(req); err == nil { //nolint:bodyclose // accept or reject owns it
		return x, nil
	}
	x.timeout.Stop()
	cancel(nil)
	if !connected.Load() {
		err = fmt.Errorf("%w: %w", errNotSent, err)
	}
	return nil, err
}

// accept stops the timeout and returns the response for relaying.
func (x *exchange) accept(region string) *Response {
	x.timeout.Stop()
	return &Response{exchange: x, region: region, fromTarget: x.Header.Get(TargetResponseHeader) != ""}
}

// reject reads the error in the response and ends the exchange.
func (x *exchange) reject() rejection {
	defer x.close()
	body, _ := io.ReadAll(io.LimitReader(x.Body, maxErrorBody)) // A cut body gives an empty rejection.
	return parseRejection(body)
}

func (x *exchange) close() {
	x.timeout.Stop()
	_ = x.Body.Close()
	x.cancel(nil)
}
