package carry

import (
	"context"
	"crypto/rand"
	"net/http"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// recordTimeout is how long the end of a response waits for the owner to record it.
const recordTimeout = time.Second

// Call is a client's request to a route.
type Call struct {
	Route    *routing.Route
	Request  *job.Request
	Transfer sink.Transfer
}

// Forward calls toOwner, and offers to carry the call if that is likely to pay. Both return the status that the client
// has got, or 0 if this node must serve the call.
func (s *Service) Forward(
	w http.ResponseWriter, r *http.Request, c Call, toOwner func(http.ResponseWriter, *http.Request) int,
) (status int) {
	if cluster.Forwarded(r.Context()) {
		return toOwner(w, r)
	}
	delete(r.Header, offerHeader)
	owner, isOwner := s.cfg.Cluster.RouteOwner(c.Route.Name)
	if isOwner {
		return toOwner(w, r)
	}
	k, ok := kindOf(r, c.Route, c.Request)
	if !ok {
		return toOwner(w, r)
	}
	counter := &eventCounter{ResponseWriter: w}
	if s.lengths.pays(k) && !isResumable(r, c.Request) {
		o := &offer{ResponseWriter: counter, Call: c, service: s, hasOwner: owner != "", arrived: time.Now()}
		status = o.forward(r, toOwner)
	} else {
		status = toOwner(counter, r)
	}
	if counter.status == http.StatusOK {
		s.lengths.add(k, counter.events)
	}
	return status
}

// isResumable reports whether a page may resume the response, which the node that runs the request then keeps.
func isResumable(r *http.Request, q *job.Request) bool {
	if !q.Web {
		return false
	}
	_, resumable := answers.RequestOf(r, q, false)
	return resumable
}

// offer is the carrier's side of a forwarded call. As a ResponseWriter, it takes the owner's response.
type offer struct {
	http.ResponseWriter
	Call
	service  *Service
	hasOwner bool // one member schedules all calls of the route
	arrived  time.Time

	// The client's goroutine owns the following fields.
	client         *http.Request
	stopForwarding context.CancelFunc
	status         int // of the stream that the client has got in place of the owner's response, or 0

	mu        sync.Mutex // guards the fields below
	stream    *stream    // of the latest order
	cancelled uint64     // the order that was last cancelled, perhaps before it arrived
	closed    bool       // the offer takes no more orders
}

func (o *offer) forward(r *http.Request, toOwner func(http.ResponseWriter, *http.Request) int) int {
	ctx, stop := context.WithCancel(r.Context())
	defer stop()
	o.client, o.stopForwarding = r, stop
	ticket := rand.Text()
	o.service.setOffer(ticket, o)
	defer o.service.setOffer(ticket, nil)
	defer o.awaitStream()
	r.Header[offerHeader] = formatOffer(ticket, xxhash.Sum64(o.Request.Body))
	defer delete(r.Header, offerHeader)
	if status := toOwner(o, r.WithContext(ctx)); o.status == 0 {
		return status
	}
	return o.status
}

// setOffer adds an offer, or removes it if o is nil.
func (s *Service) setOffer(ticket string, o *offer) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if o == nil {
		delete(s.offers, ticket)
	} else {
		s.offers[ticket] = o
	}
}

func (s *Service) offerWith(ticket string) *offer {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.offers[ticket]
}

// close makes the offer take no more orders, and returns its latest stream or nil.
func (o *offer) close() *stream {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.closed = true
	return o.stream
}

func (o *offer) wasCancelled(st *stream) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.cancelled == st.order.ID.Random
}

// awaitStream returns when the latest stream has ended. After a hang-up, the owner decides when that is, as long as it
// responds.
func (o *offer) awaitStream() {
	st := o.close()
	if st == nil {
		return
	}
	st.reader.Close()
	hungUp := o.client.Context().Err() != nil
	for {
		if !hungUp || st.lacksOwner() {
			st.cancel(context.Canceled)
		}
		select {
		case <-st.done:
			return
		case <-time.After(liveness.Tick):
		}
	}
}

// WriteHeader sends the client this node's copy of a stream if the owner has accepted that stream, or is lost. It then
// returns only at the end of the stream.
func (o *offer) WriteHeader(status int) {
	var st *stream
	if status >= http.StatusOK {
		st = o.close()
	}
	h := o.Header()
	switch {
	case st == nil:
	case status == http.StatusOK && h[cluster.CarrierHeader] != nil:
		st.accept()
		o.sendStream(st, status)
		return
	case o.wasCancelled(st):
	case h[cluster.OwnerHeader] == nil, // the forwarding has failed
		status == http.StatusBadGateway && !st.hasFailed(): // the owner has given up on this node
		if st.takeOver(o.client.Context()) {
			replaceError(h, st.resp)
			o.sendStream(st, st.resp.StatusCode)
			return
		}
	}
	o.ResponseWriter.WriteHeader(status)
}

// replaceError replaces the headers of an error with those of a backend's response.
func replaceError(h http.Header, resp *http.Response) {
	for _, name := range []string{"Content-Type", "Content-Length", "Retry-After", "X-Should-Retry"} {
		delete(h, name)
	}
	httpcopy.Header(h, resp.Header, func(name string) bool { return h[name] != nil || relay.IsNodeState(name) })
	h.Set("X-Accel-Buffering", "no")
	if resp.Header["Content-Type"] == nil {
		h["Content-Type"] = nil // otherwise the server would guess one
	}
}

func (o *offer) sendStream(st *stream, status int) {
	o.status = status
	out := httpcopy.NewWriter(o.ResponseWriter, httpcopy.MaxPause)
	out.LeaveDeadline = o.client.ProtoMajor == 1 && o.client.TLS == nil
	o.ResponseWriter.WriteHeader(status)
	err := out.Send(st.opening)
	st.opening = nil
	if err == nil {
		err = out.WriteBody(o.client.Context(), st)
	}
	if err != nil {
		out.Abort()
	}
	if st.lacksOwner() {
		o.stopForwarding()
	} else {
		time.AfterFunc(recordTimeout, o.stopForwarding)
	}
}

// Write implements http.ResponseWriter.
func (o *offer) Write(p []byte) (int, error) {
	if o.status != 0 {
		return len(p), nil
	}
	return o.ResponseWriter.Write(p)
}

// SetWriteDeadline keeps the loss of the owner from aborting a response that the client has got whole.
func (o *offer) SetWriteDeadline(t time.Time) error {
	if o.status != 0 {
		return nil
	}
	return http.NewResponseController(o.ResponseWriter).SetWriteDeadline(t)
}

// Unwrap is for http.ResponseController.
func (o *offer) Unwrap() http.ResponseWriter { return o.ResponseWriter }
