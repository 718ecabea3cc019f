package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
	"github.com/aquifer-fleet/aquifer/internal/network/sends"
)

// forwarding holds the failover state of one request that is being forwarded. The request's goroutine owns it.
type forwarding struct {
	f    *Forwarder
	w    http.ResponseWriter
	r    *http.Request
	call Call
	// tried lists the IDs of the members that could not accept or answer the request.
	tried []string
	// redirected is true once the request has followed a member's redirect to another owner.
	redirected bool
	// refreshed is true once the cached owner has been invalidated for this request.
	refreshed bool
	// ownSends counts the sends of a request whose context has no count.
	ownSends sends.Count
	// unserved is true if the owner cannot take a transparent request, so this node must serve the request.
	unserved bool
}

// errDraining is the reason for pruning a member that responds that it is draining.
var errDraining = errors.New("the member is draining")

// toOwner forwards the request to m. It returns the status sent to the client, or 0 if the caller must try another member.
func (t *forwarding) toOwner(m Member) int {
	resp, err := t.ask(m, true)
	if err != nil {
		return t.failed(m, err)
	}
	if resp.draining() {
		resp.discard()
		return t.failOver(m, errDraining)
	}
	// A node that just started is unsettled, and all nodes skip it until it settles. It is skipped for this request only: if it
	// were pruned, some nodes would start to use it before others.
	if resp.rejection(http.StatusServiceUnavailable, unsettledHeader) != "" {
		resp.discard()
		t.tried = append(t.tried, m.ID)
		return 0
	}
	if named := resp.rejection(http.StatusServiceUnavailable, misplacedHeader); named != "" {
		resp.discard()
		return t.redirect(m, named)
	}
	if t.call.Referred != nil && resp.rejection(http.StatusServiceUnavailable, referredHeader) != "" {
		resp.discard()
		t.call.Referred()
		t.unserved = true
		return 0
	}
	if t.call.Reserved != nil && resp.StatusCode != http.StatusTooManyRequests {
		if t.unserved = true; resp.StatusCode == http.StatusOK {
			t.call.Reserved(resp.close)
		} else {
			resp.discard()
		}
		return 0
	}
	// A relayed 404 or 413 has an OwnerHeader. One without it comes from a node with another configuration.
	unserved := resp.StatusCode == http.StatusNotFound || resp.StatusCode == http.StatusRequestEntityTooLarge
	if t.call.Transparent && unserved && resp.Header.Get(OwnerHeader) == "" {
		resp.discard()
		t.unserved = true
		return 0
	}
	mayBeProxy := resp.StatusCode >= http.StatusBadGateway && resp.Header.Get(OwnerHeader) == ""
	if mayBeProxy {
		defer t.pruneIfDead(m)
	}
	return t.relay(m, resp)
}

// toHolder asks m for the item. It returns the status sent to the client, or 0 if the caller must ask another member.
func (t *forwarding) toHolder(m Member) int {
	resp, err := t.ask(m, false)
	if err != nil {
		if isSafeMethod(t.r.Method) && errors.Is(err, errNoResponse) {
			t.tried = append(t.tried, m.ID)
			return 0
		}
		return t.failed(m, err)
	}
	if resp.StatusCode == http.StatusNotFound {
		resp.discard()
		return 0
	}
	return t.relay(m, resp)
}

// isSafeMethod reports whether a request with this method can be sent to several nodes without side effects.
func isSafeMethod(method string) bool { return method == http.MethodGet || method == http.MethodHead }

// ask sends the request to m and returns the response, which the caller must close. If decide is true, m must verify that it is
// the owner.
func (t *forwarding) ask(m Member, decide bool) (*peerResponse, error) {
	maxWaiting, maxBytes := t.f.MaxWaiting, t.f.MaxWaitingBytes
	leaving := t.call.Decline && t.f.Owners.candidates.get().roster.Self.State != Active // the node cannot serve it instead
	if t.call.Transparent && !leaving {                                                  // such a request may wait for minutes, and must leave room for the others
		maxWaiting, maxBytes = max(maxWaiting/2, 1), maxBytes/2
	}
	done, err := t.f.inFlight.acquire(m.ID, int64(len(t.call.Body)), maxWaiting, maxBytes)
	if err != nil {
		return nil, err
	}
	defer done()
	// A request that fails after it was sent cannot fail over, so a member that is presumed dead is probed first.
	if t.f.Owners.candidates.get().unconfirmed(m.ID) {
		if err := t.f.confirm(t.r.Context(), m); err != nil {
			return nil, err
		}
	}
	hop := Hop{From: t.f.self(), Decide: decide}
	if decide {
		hop.Tried = t.unusable()
	}
	resp, err := t.send(m, hop)
	// The member may have closed an idle connection just as it was reused. Resending to the same member is safe, because the
	// member deduplicates by idempotency key.
	if decide && t.call.hasKey() && errors.Is(err, ErrConnClosed) {
		if resp, err = t.send(m, hop); errors.Is(err, errUnsent) || errors.Is(err, errNoSocket) {
			err = fmt.Errorf("%w; retry failed: %v", ErrConnClosed, err) //nolint:errorlint // must not match errUnsent
		}
	}
	return resp, err
}

func (t *forwarding) send(m Member, hop Hop) (*peerResponse, error) {
	start := time.Now()
	defer func() { t.f.metrics.seconds.Observe(time.Since(start).Seconds()) }()
	ctx, stop := PassEarlyHints(t.r.Context(), t.w)
	defer stop()
	if isLookup := !t.call.Transparent && isSafeMethod(t.r.Method); isLookup || t.repeatable() {
		ctx = liveness.WithKind(ctx, liveness.Repeatable)
	}
	if t.call.Transparent {
		var stopCounting func()
		ctx, stopCounting = sends.FromContext(ctx).Forward(ctx, t.call.Header)
		defer stopCounting()
	}
	return t.f.send(t.r.WithContext(ctx), m, t.call, hop)
}

// repeatable reports whether the request may go to another member after one has read it.
func (t *forwarding) repeatable() bool {
	return isSafeMethod(t.r.Method) && !t.call.hasKey() || t.call.Reserved != nil || liveness.KindOf(t.r.Context()) == liveness.Repeatable
}

// unusable returns the members that the receiver must exclude when it verifies ownership. The list includes this node if it is
// draining, because the receiver may not know that yet.
func (t *forwarding) unusable() []string {
	list := slices.Concat(t.f.Owners.Pruned(), t.tried)
	if self := t.f.Owners.candidates.get().roster.Self; self.State != Active {
		list = append(list, self.ID)
	}
	slices.Sort(list)
	return slices.Compact(list)
}

// failed handles an error from m. It returns 0 if the request may fail over, and otherwise the final status.
func (t *forwarding) failed(m Member, err error) int {
	switch {
	case t.r.Context().Err() != nil:
		t.f.metrics.gone.Inc()
		return statusClientClosed // the client has disconnected
	case errors.Is(err, errNoSocket):
		t.f.metrics.unreachable.Inc()
		t.f.warn(t.r, "no socket for a request to a member", m, err)
		return t.retryLater(http.StatusServiceUnavailable, errorBody{Error: errNoSocket.Error(), OwnerID: m.ID})
	case errors.Is(err, errUnsent):
		t.f.metrics.unreachable.Inc()
		return t.failOver(m, err)
	case errors.Is(err, errTooManyInFlight):
		t.f.metrics.full.Inc()
		if t.unserved = t.call.AnyMember || !t.call.hasKey(); t.unserved { // no later request needs to find this one at the owner
			return 0
		}
		return t.retryLater(http.StatusServiceUnavailable, errorBody{
			Error: "too many requests are waiting for the owner of this tenant", OwnerID: m.ID,
		})
	case errors.Is(err, errSignatureRejected):
		t.f.metrics.distrusted.Inc()
		t.f.warn(t.r, "member rejects this node's signature", m, err)
		if t.f.acceptedElsewhere(t.r.Context(), m) {
			return t.failOver(m, err)
		}
		return t.retryLater(http.StatusBadGateway, errorBody{
			Error: "the owner of this tenant rejects this node's signature", TriedOwnerIDs: []string{m.ID},
		})
	default:
		t.f.metrics.unanswered.Inc()
		t.f.warn(t.r, "member did not respond", m, err)
		if errors.Is(err, ErrConnClosed) {
			t.pruneIfDead(m)
		}
		if errors.Is(err, liveness.ErrSilent) {
			t.f.prune(t.r.Context(), m, t.call.Key, err)
		}
		if t.resendsAfter(err) {
			t.tried = append(t.tried, m.ID)
			return 0
		}
		return t.retryLater(http.StatusGatewayTimeout, errorBody{
			Error: "the owner of this tenant did not respond; it may have accepted the request", OwnerID: m.ID,
		})
	}
}

// resendsAfter counts a request that a silent or dead member may have read, and reports whether it can go to another. A repeatable
// one can, unless it has been repeated already.
func (t *forwarding) resendsAfter(err error) bool {
	memberFailed := errors.Is(err, liveness.ErrSilent) || errors.Is(err, ErrConnClosed)
	if !memberFailed || !t.repeatable() {
		return false
	}
	count := cmp.Or(sends.FromContext(t.r.Context()), &t.ownSends)
	count.Lose()
	return !count.Spent()
}

// pruneIfDead probes a member after a failure that a proxy in front of a dead node would cause. The failed request may have been
// accepted, but later ones go to the next member.
func (t *forwarding) pruneIfDead(m Member) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.r.Context()), probeInterval)
	defer cancel()
	if err := t.f.confirm(ctx, m); errors.Is(err, errUnsent) && ctx.Err() == nil {
		t.f.prune(ctx, m, t.call.Key, err)
	}
}

// statusClientClosed is the status recorded for a request whose client has disconnected.
const statusClientClosed = 499

// failOver prunes m, which certainly did not accept the request, and returns 0 so that the caller tries another member.
func (t *forwarding) failOver(m Member, why error) int {
	t.tried = append(t.tried, m.ID)
	t.f.prune(t.r.Context(), m, t.call.Key, why)
	return 0
}

// redirect follows m's redirect to the owner that it named, at most once per request. If m names this node or an unknown node,
// the cached owner may be stale, so redirect invalidates it and retries once. If m names a node that has left, redirect excludes
// that node and retries. It waits briefly for a node that may be joining. If the views still disagree, the client gets a 503.
func (t *forwarding) redirect(m Member, named string) int {
	t.f.metrics.redirected.Inc()
	set := t.f.Owners.candidates.get()
	switch to, known := set.member(named); {
	case slices.Contains(t.tried, named):
	case known && named != t.f.self() && !t.redirected:
		t.redirected = true
		t.invalidateOwner()
		return t.toOwner(to)
	case (!known || named == t.f.self()) && t.refreshOnce():
		return 0
	case set.hasLeft(named, t.f.Owners.candidates.grace): // m does not know that yet
		t.tried = append(t.tried, named)
		return 0
	case !known && !t.redirected && !t.call.AnyMember:
		if to, joined := t.awaitMember(named); joined {
			t.redirected = true
			return t.toOwner(to)
		}
	}
	if t.call.AnyMember {
		t.unserved = true
		return 0
	}
	t.w.Header().Del(OwnerHeader)
	return t.retryLater(http.StatusServiceUnavailable, errorBody{
		Error: fmt.Sprintf("the nodes do not agree on who owns this tenant: %s names %.128q", m.ID, named),
	})
}

// joinWait covers a few rounds of gossip.
const joinWait, joinPoll = time.Second, 25 * time.Millisecond

// awaitMember waits for the news of a member that has just joined, which another node may get first.
func (t *forwarding) awaitMember(id string) (Member, bool) {
	ctx, cancel := context.WithTimeout(t.r.Context(), joinWait)
	defer cancel()
	for ctxtime.Sleep(ctx, joinPoll) {
		if m, known := t.f.Owners.candidates.get().member(id); known {
			return m, true
		}
	}
	return Member{}, false
}

// refreshOnce invalidates the cached owner and reports whether a retry is worthwhile. It returns true at most once, and only if
// there is a Placement, which may cache owners.
func (t *forwarding) refreshOnce() bool {
	if t.refreshed {
		return false
	}
	t.refreshed = t.invalidateOwner()
	return t.refreshed
}

// invalidateOwner invalidates the cached owner of the request's key. It reports whether there is a Placement.
func (t *forwarding) invalidateOwner() bool {
	placement := t.f.Owners.placement
	if placement != nil {
		placement.Doubt(t.call.Key)
	}
	return placement != nil
}

func (t *forwarding) writeNoOwner() int {
	return t.writeUnreachable("no eligible owner could be reached")
}

// writeUnreachable responds with a 502 that lists the members that were tried.
func (t *forwarding) writeUnreachable(why string) int {
	t.f.metrics.nobody.Inc()
	return t.retryLater(http.StatusBadGateway, errorBody{Error: why, TriedOwnerIDs: t.tried})
}

// draining reports whether the member has rejected the request because it is draining.
func (a *peerResponse) draining() bool {
	h := a.Header
	return a.StatusCode == http.StatusServiceUnavailable &&
		(h.Get("X-Aqueduct-Node-State") == "draining" || h.Get("X-Aquifer-Node-State") == "draining")
}
