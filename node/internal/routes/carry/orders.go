package carry

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/mark"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A node that has waited for slowFailure to learn that it cannot reach a backend declines the orders for it for
// declineFor.
const slowFailure, declineFor = time.Second, 5 * time.Minute

// ServeOrder sends the request of an order, and responds with its reports. A 410 makes the owner send the request
// itself.
func (s *Service) ServeOrder(w http.ResponseWriter, r *http.Request) {
	var o order
	owner, ok := readMessage(w, r, &o)
	if !ok {
		return
	}
	offer := s.offerWith(o.ID.Ticket)
	if offer == nil {
		w.WriteHeader(http.StatusGone)
		return
	}
	call, ok := s.callFor(offer, &o)
	if !ok {
		s.orders.WithLabelValues("declined").Inc()
		w.WriteHeader(http.StatusGone)
		return
	}
	st := newStream(offer, &o, owner, w)
	defer st.cancel(nil)
	if status := offer.begin(st, call); status != http.StatusOK {
		w.WriteHeader(status)
		return
	}
	defer s.slots.remove(st)
	s.slots.add(st)
	stop := context.AfterFunc(r.Context(), func() {
		st.reporter.markLost()
		chans.Notify(s.slots.wake)
	})
	defer stop()
	s.finish(st, st.run(call))
}

// callFor returns the request of an order, if this node has the order's backend and can reach it.
func (s *Service) callFor(offer *offer, o *order) (c *dispatch.Call, ok bool) {
	s.mu.Lock()
	unreachable := time.Now().Before(s.unreachable[cmp.Or(o.Backend, offer.Route.URL)])
	s.mu.Unlock()
	c = &dispatch.Call{
		URL: o.URL, Host: o.Host, Headers: o.Headers, Body: o.Body, Backend: o.Backend, KeyDigest: o.KeyDigest,
	}
	switch {
	case unreachable:
		return nil, false
	case offer.Route.Pool == "":
		return c, o.Backend == "" && job.TargetOf(o.URL) == job.TargetOf(offer.Route.URL)
	}
	return c, s.cfg.Address(offer.Route.Pool, c)
}

// begin makes st the offer's stream, and completes its request. It returns the status of the response to the order.
func (o *offer) begin(st *stream, c *dispatch.Call) (status int) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case o.stream != nil && o.stream.order.ID == st.order.ID:
		return http.StatusConflict
	case o.closed, o.cancelled == st.order.ID.Random:
		return http.StatusGone
	case o.stream != nil: // it has ended, unless the call has moved to another owner
		o.stream.cancel(context.Canceled)
		o.stream.reader.Close()
	}
	o.stream = st
	q := o.Request // the client's goroutine changes it only after close
	st.standIn.Request = job.Request{
		UserID: q.UserID, Route: q.Route, PoolID: q.PoolID, Method: q.Method, Call: &st.order.Call,
		Headers: []job.Header{{Name: mark.Header, Value: st.order.Isolation}},
	}
	st.target = q.Target()
	if c.Method = q.Method; c.Body == nil {
		c.Body = q.Body
	}
	return http.StatusOK
}

// finish ends a stream's copy and its reports. err is io.EOF after a whole response.
func (s *Service) finish(st *stream, err error) {
	if err == io.EOF { //nolint:errorlint // a wrapped io.EOF is a body that broke off
		err = nil
	}
	last, outcome := lastReport(err), "reported"
	if st.resp != nil {
		last.Trailer = st.resp.Trailer
	}
	switch {
	case err != nil && !last.Sent:
		outcome = "declined"
		s.noteUnreachable(st, err)
	case st.lacksOwner():
		outcome, last.Counted = "stranded", true
		st.witness.Record()
		st.count(err)
	}
	s.orders.WithLabelValues(outcome).Inc()
	st.failed = err != nil || st.events.Failure() != nil
	close(st.done) // before the owner can respond to the last report
	st.reporter.end(last)
	st.spool.End(err)
}

func (s *Service) noteUnreachable(st *stream, err error) {
	e, _ := errors.AsType[*egress.Error](err)
	if e.Cause == egress.Canceled || time.Since(st.sentAt) < slowFailure {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unreachable[cmp.Or(st.order.Backend, st.offer.Route.URL)] = time.Now().Add(declineFor)
}

// ServeCancel ends the request of an order, and responds when it has ended.
func (s *Service) ServeCancel(w http.ResponseWriter, r *http.Request) {
	var id orderID
	if _, ok := readMessage(w, r, &id); !ok {
		return
	}
	o := s.offerWith(id.Ticket)
	if o == nil {
		return
	}
	o.mu.Lock()
	st := o.stream
	o.cancelled = id.Random
	o.mu.Unlock()
	if st != nil && st.order.ID == id {
		st.cancel(context.Canceled)
		chans.Await(r.Context(), st.done)
	}
}
