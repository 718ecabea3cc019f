package carry

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/calls"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// maxOpeningBytes is more than an owner reads before it accepts a stream.
	maxOpeningBytes = 1 << 20
	// readBytes holds several events.
	readBytes = 4 << 10
)

// stream is the carrier's request to a backend. The goroutine that serves its order runs it.
type stream struct {
	offer    *offer
	order    *order
	owner    string
	target   string
	standIn  job.Job // the part of the owner's job that usage and isolation read
	sentAt   time.Time
	reporter *reporter
	ctx      context.Context
	cancel   context.CancelCauseFunc
	done     chan struct{} // closed when the request has ended
	failed   bool          // set before done is closed
	standing atomic.Bool   // the response holds no slot

	// The client gets opening, and then the spool.
	spool  *sink.Spool
	reader *sink.Reader

	responded chan struct{}  // closed once the fields below are set, under mu, or the request has failed
	resp      *http.Response // nil without a response
	events    *llm.Reader
	witness   *isolation.Witness // nil unless the route isolates the call
	carriable bool               // the client may get this node's copy of the body

	mu       sync.Mutex // guards the fields below; the client's goroutine owns opening once accepted is set
	accepted bool       // the client gets this node's copy
	opening  []byte     // the body up to then
}

func newStream(offer *offer, o *order, owner string, w http.ResponseWriter) *stream {
	st := &stream{
		offer: offer, order: o, owner: owner, sentAt: time.Now(), reporter: newReporter(w, o.Timeout),
		spool: offer.service.cfg.NewSpool(), done: make(chan struct{}), responded: make(chan struct{}),
	}
	st.ctx, st.cancel = context.WithCancelCause(context.Background())
	st.reader = st.spool.Open()
	st.reader.AllowPauses(st)
	return st
}

// run sends the request, and reads the response. It returns io.EOF after a whole one.
func (st *stream) run(c *dispatch.Call) (err error) {
	timeout := cmp.Or(st.order.Timeout, math.MaxInt64)
	timer := time.AfterFunc(timeout, func() { st.cancel(context.DeadlineExceeded) })
	defer timer.Stop()
	if err = st.send(c); err == nil {
		defer st.events.Close()
		how := st.offer.Transfer
		if how.Stands(st.resp.StatusCode, st.resp.Header) {
			timer.Stop()
			st.standing.Store(true)
			user := st.standIn.Request.UserID
			stop := st.offer.service.cfg.OnRevoked(user, st.offer.arrived, func() { st.cancel(nil) })
			defer stop()
		}
		progressed := func() {}
		if how.Web && !st.standing.Load() {
			progressed = func() { timer.Reset(timeout) }
		}
		err = st.readBody(progressed)
	}
	if _, failed := errors.AsType[*egress.Error](err); failed && c.MaskError != nil {
		return c.MaskError(err)
	}
	return err
}

// send sends the request, and reports the response's headers.
func (st *stream) send(c *dispatch.Call) error {
	defer close(st.responded)
	var interim *httpcopy.Interim
	if st.offer.Transfer.Web {
		interim = httpcopy.NewInterim(interimReports{st.reporter, http.Header{}}, relay.IsNodeState)
		defer interim.Stop()
	}
	resp, err := st.offer.service.cfg.Client.Do(st.ctx, egress.Request{ //nolint:bodyclose // run closes st.events
		Method: c.Method, URL: c.URL, Address: c.Address, Server: c.Server, Host: c.Host, Body: c.Body,
		Once:    st.offer.Transfer.Web, // the owner counts the sends of a web request
		Interim: interim, KeepSpelling: interim != nil,
		Header: func(yield func(string, string) bool) {
			for _, h := range c.Headers {
				if !yield(h.Name, h.Value) {
					return
				}
			}
		},
	})
	if err != nil {
		return err
	}
	if c.Observe != nil {
		c.Observe(resp)
	}
	if resp.Body == http.NoBody {
		resp.ContentLength = 0
	}
	if st.order.Isolation != "" {
		st.witness = st.offer.service.cfg.Isolation.Witness(&st.standIn, resp)
	}
	st.events = llm.NewReader(resp.Body, resp.Header, !st.order.Call.Plain && llm.HoldsResult(resp.StatusCode))
	st.mu.Lock()
	st.resp = resp
	st.carriable = st.accepted || resp.ContentLength < 0 && isStream(resp.StatusCode, resp.Header)
	st.mu.Unlock()
	st.reporter.begin(resp, st.carriable, st.carriable && !st.order.Call.Plain)
	return nil
}

// readBody passes the body on to the owner and to the client, and calls progressed after each part.
func (st *stream) readBody(progressed func()) error {
	buf := make([]byte, readBytes)
	for first := true; ; first = false {
		before := st.events.Mark()
		n, err := st.events.Read(buf)
		if n == 0 && err != nil {
			return err
		}
		progressed()
		if st.reporter.isLost() {
			st.witness.Record()
		}
		part := buf[:n]
		accepted, held := st.hold(part)
		events, onlyOutput := st.events.OnlyOutputSince(before)
		switch {
		case !accepted && st.events.Opening():
			st.reporter.addOpening(part)
		case !accepted, first: // the first event of a site's stream may name its session
			st.reporter.add(part, err == nil)
		case st.order.Whole: // the owner must have an ID before the client can use it
			st.reporter.add(part, err == nil && st.events.Whole())
		case onlyOutput, st.order.Call.Plain:
			st.reporter.addOutput(part, events)
		default:
			st.reporter.add(part, false)
		}
		if st.carriable && !held {
			_ = st.spool.Write(st.ctx, part) // after a hang-up, the owner ends the request
		}
		if err != nil {
			return err
		}
	}
}

// hold adds a part of the body to the opening, unless it belongs in the spool.
func (st *stream) hold(part []byte) (accepted, held bool) {
	st.mu.Lock()
	defer st.mu.Unlock()
	held = st.carriable && !st.accepted && len(st.opening) < maxOpeningBytes
	if held {
		st.opening = append(st.opening, part...)
	}
	return st.accepted, held
}

// accept records that the client gets this node's copy of the body.
func (st *stream) accept() {
	st.mu.Lock()
	defer st.mu.Unlock()
	st.accepted = true
}

// takeOver is accept for a stream whose owner was lost before it responded. It returns false if there is no copy for the
// client.
func (st *stream) takeOver(ctx context.Context) bool {
	st.mu.Lock()
	isRelayed := st.resp != nil && !st.carriable // the owner has got the only copy
	st.accepted = !isRelayed
	st.mu.Unlock()
	if isRelayed {
		return false
	}
	st.reporter.markLost()
	return chans.Await(ctx, st.responded) && st.resp != nil
}

// hasFailed reports whether the request has ended without a whole response, or with an error in it.
func (st *stream) hasFailed() bool { return chans.Poll(st.done) && st.failed }

// lacksOwner reports whether the owner has gone, or may have.
func (st *stream) lacksOwner() bool {
	return st.reporter.isLost() || !st.offer.service.cfg.Cluster.Responds(st.owner)
}

// count records a call whose owner cannot. err is nil after a whole response.
func (st *stream) count(err error) {
	now, call := time.Now(), &st.order.Call
	last := job.Attempt{Number: 1, StartedAt: st.sentAt.UnixMilli()}
	if err != nil {
		last.Error = job.ConnReset
	}
	var tokens calls.Request
	if st.resp != nil {
		last.Status = st.resp.StatusCode
	}
	switch {
	case call.InputTokens == 0, last.Status >= http.StatusBadRequest:
	case st.resp == nil:
		tokens = calls.Abandoned(call)
	default:
		tokens = calls.Measure(call, st.events, st.sentAt, llm.HoldsResult(last.Status))
		tokens.ErrorInBody = st.events.Failure() != nil
	}
	tokens.Backend, st.standIn.CreatedAt = st.order.Backend, st.offer.arrived.UnixMilli()
	recorder := st.offer.service.cfg.Calls
	recorder.AddBackendTime(&st.standIn, st.sentAt, now.Sub(st.sentAt))
	recorder.RequestEnded(&st.standIn, &tokens)
	recorder.Finished(st.ctx, &st.standIn, &job.End{At: now.UnixMilli(), Last: &last}, &tokens)
}

// Next implements httpcopy.Body.
func (st *stream) Next(ctx context.Context) ([]byte, error) { return st.reader.Next(ctx) }

// Trailer implements httpcopy.Body.
func (st *stream) Trailer() http.Header { return st.resp.Trailer }

// CutPaused implements sink.PausePolicy. Only the owner knows whether another call needs the slot of a full spool.
func (*stream) CutPaused(time.Duration, bool) bool { return true }
