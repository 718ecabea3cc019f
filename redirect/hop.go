package redirect

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/redirect/internal/tour"
)

// recently is how long a response counts as proof that a node is reachable.
const recently = 250 * time.Millisecond

// hop offers the job to a region. It moves on to the region's next node while the request was certainly not taken.
// wait is untilDown if the tour has another region to try. The Response is nil unless the outcome is tour.Accepted.
func (c *call) hop(hop tour.Hop, wait patience) (resp *Response, outcome tour.Outcome) {
	if !slices.Contains(c.visited, hop.Region) {
		c.visited = append(c.visited, hop.Region)
	}
	outcome = tour.Unreachable
	deadline := time.Now().Add(c.rt.cfg.HopTimeout)
	for _, e := range c.rt.table.snapshot()[hop.Region] {
		n := nodeAddr{hop.Region, e.url}
		if !c.reachable(n, e.heard, wait) {
			if time.Now().After(deadline) {
				break
			}
			continue
		}
		if resp, outcome = c.send(hop, n, wait); outcome != tour.Unreachable {
			break
		}
	}
	c.rt.metrics.hops.WithLabelValues(hop.Region, hop.Region, string(hop.Phase), string(outcome)).Inc()
	return resp, outcome
}

// reachable reports whether the job should be sent to a node. A write to a pooled connection succeeds even if the route
// is gone, and would pin a non-idempotent job to a dead region. So such a job first probes a node that was not heard
// from recently. It probes a node that is down only if it has nowhere else to go.
func (c *call) reachable(n nodeAddr, heard time.Time, wait patience) bool {
	live := c.rt.table.isLive(n)
	switch {
	case c.job.Idempotent, !live && wait == untilDown:
		return live
	case live && time.Since(heard) < recently:
		return true
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(c.r.Context()), connectTimeout)
	defer cancel()
	err := c.rt.probe(ctx, n, func(req *http.Request) (*http.Response, error) { return c.rt.do(req, n, wait) })
	if err != nil {
		c.rt.markDown(n.region, n.url, err)
	}
	return err == nil
}

// send sends the job to one node.
func (c *call) send(hop tour.Hop, n nodeAddr, wait patience) (*Response, tour.Outcome) {
	rt, ctx, path := c.rt, c.r.Context(), c.r.URL.Path
	if ctx.Err() != nil { // The client is gone. The region queues the job and delivers the result by webhook.
		ctx, hop.Phase = context.WithoutCancel(ctx), tour.Commit
		if path == "/proxy" { // Every other route already queues the job.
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
	if !c.job.Idempotent || hop.Phase == tour.Commit { // The tour cannot leave a region that may have this job.
		wait = untilLost
	}
	hinted, stopHints := cluster.PassEarlyHints(ctx, c.w)
	x, err := rt.roundTrip(hinted, c.r, outgoing{n, path, body, wait})
	stopHints()
	switch {
	case err != nil && ctx.Err() != nil: // The client left, which says nothing about the node.
		return nil, tour.Claimed
	case errors.Is(err, errNotSent):
		return nil, tour.Unreachable
	case errors.Is(err, errTimeout):
		rt.markDown(n.region, n.url, err)
		return nil, tour.Silent
	case err != nil:
		return nil, tour.Silent
	}
	if accepted(x.Response) {
		return x.accept(hop.Region), tour.Accepted
	}
	why := x.reject()
	outcome := classify(x.Response, why)
	c.contested = c.contested || why.Redirected
	c.invalid = c.invalid || x.StatusCode == http.StatusBadRequest || x.StatusCode == http.StatusRequestEntityTooLarge
	rt.cfg.Logger.DebugContext(ctx, "hop rejected", "region", hop.Region, "status", x.StatusCode, "error", why.Error)
	if outcome == tour.Unreachable {
		rt.markDown(n.region, n.url, fmt.Errorf("POST %s returned %d: %.200s", path, x.StatusCode, why.Error))
	}
	return nil, outcome
}

var errTimeout = errors.New("no response in time")

// outgoing is a request for a node of another region.
type outgoing struct {
	to   nodeAddr
	path string // with the query
	body []byte
	wait patience
}

// exchange is a response of another region. Its hop timeout runs until accept or reject is called.
type exchange struct {
	*http.Response
	timeout *time.Timer
	cancel  context.CancelCauseFunc
}

// roundTrip sends a signed request with the method of the client's request and the headers that affect a job. The error
// wraps errNotSent if the request never had a connection.
func (rt *Router) roundTrip(ctx context.Context, client *http.Request, out outgoing) (*exchange, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	req, err := http.NewRequestWithContext(ctx, client.Method, out.to.url+out.path, bytes.NewReader(out.body))
	if err != nil {
		cancel(nil)
		return nil, fmt.Errorf("%w: %w", errNotSent, err)
	}
	req.Header = cluster.Carried(client.Header)
	req.Header.Set("User-Agent", "aquifer")
	rt.cfg.Seal.Sign(req, "", out.body)
	x := &exchange{cancel: cancel, timeout: time.AfterFunc(rt.cfg.HopTimeout, func() { cancel(errTimeout) })}
	if x.Response, err = rt.do(req, out.to, out.wait); err == nil { //nolint:bodyclose // accept or reject owns it
		return x, nil
	}
	x.timeout.Stop()
	cancel(nil)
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
