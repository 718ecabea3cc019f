package cluster

import (
	"cmp"
	"context"
	"errors"
	"log/slog"
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
)

// ForwarderConfig configures a Forwarder. A field is required unless its comment describes the zero value.
type ForwarderConfig struct {
	Owners *Owners
	// Transport sends the requests. It must not follow redirects or resend a POST that the peer may have read. http.Transport
	// meets both requirements.
	Transport http.RoundTripper
	// Unsent reports whether an error from Transport proves that the peer has not read the request. If Unsent is nil, the
	// Forwarder uses net/http/httptrace instead, which http.Transport supports.
	Unsent func(error) bool
	Seal   Seal
	// TransportSigns means that Transport signs the requests that name their sender and receiver. It can thus send several under
	// one signature.
	TransportSigns bool

	// ConnectTimeout bounds the wait for a connection; 0 means 5 s. If Unsent is set, Transport must enforce this timeout itself.
	ConnectTimeout time.Duration
	// AnswerTimeout bounds the wait for the response header; 0 means 10 s. It starts when the request has a connection, or
	// immediately if Unsent is set. A lower value limits the delay that a hung node causes, but times out more requests to a node
	// that is briefly slow.
	AnswerTimeout time.Duration
	// WriteTimeout bounds each write of the response to the client; 0 means 30 s.
	WriteTimeout time.Duration
	// MaxWaiting caps the requests that wait for a response from one member; 0 means 2048. MaxWaitingBytes caps the total size of
	// their bodies across all members; 0 means 64 MiB. Further requests are rejected, so that a hung node cannot exhaust the
	// memory of the others.
	MaxWaiting      int
	MaxWaitingBytes int64

	Logger *slog.Logger
	// Registerer registers the metrics; nil disables them.
	Registerer prometheus.Registerer
}

// Forwarder forwards requests to the node that must handle them. It is safe for concurrent use.
//
// A request makes one hop: the receiver either handles it or names the owner. The Forwarder fails over to another node only if
// the first certainly did not accept the request, because that node is unreachable, silent, draining, unsettled or not the owner. It
// never fails over a request that the first node may have read, because both nodes might run the job. The exception is a
// request that is safe to repeat, such as a transparent GET or HEAD without an Idempotency-Key.
type Forwarder struct {
	ForwarderConfig
	inFlight   inFlight
	liveness   liveness.Monitor
	authChecks authChecks
	logLimit   ratelog.Limiter // limits warnings about failing members
	metrics    *forwarderMetrics
}

// NewForwarder returns a Forwarder. It starts no goroutines.
func NewForwarder(c ForwarderConfig) *Forwarder {
	c.ConnectTimeout = cmp.Or(c.ConnectTimeout, 5*time.Second)
	c.AnswerTimeout = cmp.Or(c.AnswerTimeout, 10*time.Second)
	c.WriteTimeout = cmp.Or(c.WriteTimeout, 30*time.Second)
	c.MaxWaiting = cmp.Or(c.MaxWaiting, 2048)
	c.MaxWaitingBytes = cmp.Or(c.MaxWaitingBytes, 64<<20)
	f := &Forwarder{
		ForwarderConfig: c,
		inFlight:        inFlight{requests: make(map[string]int)},
	}
	f.metrics = newForwarderMetrics(c.Registerer, c.Owners, &f.inFlight)
	return f
}

// Call describes a request to forward. The method and path come from the incoming request.
type Call struct {
	// Key is the routing key. A request with an empty key is handled locally.
	Key string
	// Body is the complete request body. It is resent on failover.
	Body []byte
	// Header is sent unchanged and may be nil. The headers of the incoming request are not sent.
	Header http.Header
	// Since is the creation time of the requested item if the item may have been handed off between nodes, and zero otherwise.
	Since time.Time
	// Skip reports whether a present or former member cannot have the requested item, so that ToHolder need not ask it. It may be nil.
	Skip func(id string) bool
	// ExtraWait is added to ForwarderConfig.AnswerTimeout for this request.
	ExtraWait time.Duration
	// Transparent marks a request that the owner passes on to a third party. The Forwarder adds no Accept-Encoding and no
	// User-Agent, and without an Idempotency-Key resends only a GET or HEAD. ToOwner returns 0 if the owner does not serve
	// the request's path, or if the request has no Idempotency-Key and half of the waiting limits are in use. The error field of
	// an error response is an object, as SDKs expect.
	Transparent bool
	// AnyMember marks a request that its owner serves best, but that any member may serve. The receiver accepts it even if it would
	// have chosen another owner. ToOwner returns 0 if the nodes disagree about the owner, or if too many requests are waiting.
	AnyMember bool
	// Decline passes the request on even if this node is its owner. ToOwner then returns 0 only if no other member accepts it.
	// On a draining node, such a request may use all of the waiting limits.
	Decline bool
	// Referred, if not nil, is called when the owner has responded with WriteReferral. ToOwner then returns 0.
	Referred func()
	// Reserved, if not nil, marks a request that only reserves something at the owner, and so may be repeated. ToOwner relays a 429,
	// and returns 0 after any other response. After a 200 it calls Reserved, and the reservation lasts until release is called.
	Reserved func(release func())
}

// hasKey reports whether the owner recognizes a repeat of the request.
func (c Call) hasKey() bool { return !c.Transparent || c.Header.Get("Idempotency-Key") != "" }

// ToOwner forwards a request to the owner of c.Key, relays the response to the client and returns its status.
//
// It returns 0 if this node must handle the request: this node is the owner, the request was already forwarded, or all members
// are draining. In that case ToOwner has written nothing, and has at most set OwnerHeader.
//
// Failures become responses with a Retry-After header: 502 with tried_owner_ids if no member could accept the request, 503 if
// this node is unsettled or too many requests are waiting, and 504 with owner_id if the owner may have accepted the request.
func (f *Forwarder) ToOwner(w http.ResponseWriter, r *http.Request, c Call) int {
	if hop, _ := HopOf(r); hop.Forwarded {
		return f.checkForwarded(w, r, &c, hop)
	}
	t := &forwarding{f: f, w: w, r: r, call: c}
	if c.Decline {
		t.tried = []string{f.self()}
	}
	for {
		owner, err := f.Owners.Of(r.Context(), c.Key, t.tried)
		switch {
		case errors.Is(err, ErrNobody) && (len(t.tried) == 0 || c.Decline):
			return 0
		case errors.Is(err, ErrNobody):
			return t.writeNoOwner()
		case err != nil:
			f.metrics.unsettled.Inc()
			return t.retryLater(http.StatusServiceUnavailable, errorBody{Error: err.Error()})
		case owner.Local:
			f.setOwnerHeader(w, owner.ID)
			return 0
		}
		if status := t.toOwner(owner.Member); status != 0 || t.unserved {
			return status
		}
	}
}

// checkForwarded checks that this node owns a request that a peer forwarded. It returns 0 if this node must handle the request.
// Otherwise it writes a rejection and returns its status.
func (f *Forwarder) checkForwarded(w http.ResponseWriter, r *http.Request, c *Call, hop Hop) int {
	self := f.Owners.candidates.get().roster.Self
	if hop.From != "" && hop.From != self.ID && !slices.Contains(hop.Tried, hop.From) {
		f.heardFrom(hop.From)
	}
	if !hop.Decide || self.State != Active {
		f.setOwnerHeader(w, self.ID)
		return 0
	}
	if c.Decline {
		return writeDeclined(w, "the node cannot accept the request now")
	}
	// The sender may list this node as unusable and still have chosen it, because no other member is left.
	tried := slices.DeleteFunc(slices.Clone(hop.Tried), func(id string) bool { return id == self.ID })
	owner, err := f.Owners.Of(r.Context(), c.Key, tried)
	leaving := f.Owners.candidates.get().roster.Self.State != Active // the node may have begun to drain during the lookup
	switch {
	case leaving, errors.Is(err, ErrNobody), err == nil && (owner.Local || c.AnyMember):
		f.setOwnerHeader(w, self.ID)
		return 0
	case err != nil:
		f.metrics.unsettled.Inc()
		return writeDeclined(w, err.Error())
	}
	f.metrics.misplaced.Inc()
	w.Header().Set(misplacedHeader, owner.ID)
	return writeRetryLater(w, http.StatusServiceUnavailable, errorBody{Error: "another node owns this tenant", OwnerID: owner.ID})
}

// writeDeclined makes the sender of a forwarded request try the next member, without pruning this one.
func writeDeclined(w http.ResponseWriter, why string) int {
	w.Header().Set(unsettledHeader, "true")
	return writeRetryLater(w, http.StatusServiceUnavailable, errorBody{Error: why})
}

// WriteReferral returns a forwarded request to its sender, which must have set Call.Referred, and returns the status.
func WriteReferral(w http.ResponseWriter) int {
	w.Header().Del(OwnerHeader)
	w.Header().Set(referredHeader, "true")
	return writeRetryLater(w, http.StatusServiceUnavailable, errorBody{Error: "another node must serve the request"})
}

func (f *Forwarder) setOwnerHeader(w http.ResponseWriter, id string) {
	w.Header()[OwnerHeader] = []string{id}
}

// ToMember forwards a request to the member with the given ID, which handles it whether or not it is the owner. It relays the response
// and returns its status. It returns 0 and writes nothing if the member is unknown, unreachable or draining.
//
// The owner of a forwarded request may call ToMember, so that request makes a second hop. It never makes a third.
func (f *Forwarder) ToMember(w http.ResponseWriter, r *http.Request, c Call, id string) int {
	m, known := f.Owners.candidates.get().member(id)
	if hop, _ := HopOf(r); !known || hop.Forwarded && !hop.Decide {
		return 0
	}
	t := &forwarding{f: f, w: w, r: r, call: c}
	resp, err := t.ask(m, false)
	if err != nil {
		return t.failed(m, err)
	}
	if resp.draining() {
		resp.discard()
		return 0
	}
	return t.relay(m, resp)
}

// ToHolder asks the other nodes in turn for an item that this node does not have, such as a job. Members for which likely is true
// are asked first; likely may be nil. ToHolder relays the first response other than 404 and returns its status. It returns 0 and
// writes nothing if no node has the item or the request was already forwarded.
//
// If no node returns the item but an unavailable node may have it, the response is a 502 that names that node. This covers
// unreachable members and, if likely is not nil, former members that are likely, died after c.Since, or have just left and may
// still be handing off.
func (f *Forwarder) ToHolder(w http.ResponseWriter, r *http.Request, c Call, likely func(id string) bool) int {
	if hop, _ := HopOf(r); hop.Forwarded {
		return 0
	}
	set := f.Owners.candidates.get()
	if why := f.Owners.unsettled(set.roster); why != nil {
		f.metrics.unsettled.Inc()
		return writeRetryLater(w, http.StatusServiceUnavailable, errorBody{Error: (&UnsettledError{why}).Error()})
	}
	t := &forwarding{f: f, w: w, r: r, call: c}
	for _, m := range f.holders(set, likely) {
		if c.Skip != nil && c.Skip(m.ID) {
			continue
		}
		if status := t.toHolder(m); status != 0 {
			return status
		}
	}
	if likely != nil {
		former := set.departedHolders(c.Since, f.Owners.candidates.grace, likely)
		t.tried = append(t.tried, slices.DeleteFunc(former, func(id string) bool { return c.Skip != nil && c.Skip(id) })...)
	}
	if len(t.tried) > 0 {
		return t.writeUnreachable("a node that may hold this item could not be reached")
	}
	return 0
}

// holders returns the other members in the order in which to ask them: likely members first and pruned members last.
func (f *Forwarder) holders(set *candidateSet, likely func(id string) bool) []Member {
	prunedIDs := f.Owners.pruned.ids(set)
	priority := func(m Member) int {
		switch {
		case slices.Contains(prunedIDs, m.ID):
			return 2
		case likely != nil && likely(m.ID):
			return 0
		default:
			return 1
		}
	}
	list := slices.DeleteFunc(slices.Clone(set.members), func(m Member) bool { return m.ID == f.self() || m.State == Offline })
	slices.SortStableFunc(list, func(a, b Member) int { return priority(a) - priority(b) })
	return list
}

// warn logs a member's failure. It writes at most one line per second.
func (f *Forwarder) warn(r *http.Request, message string, m Member, err error) {
	if _, ok := f.logLimit.Allow(time.Second); ok {
		f.Logger.WarnContext(r.Context(), message, "member", m.ID, "error", err) //nolint:sloglint // the callers' messages are constant
	}
}

// prune temporarily skips a member when choosing owners, and logs the change.
func (f *Forwarder) prune(ctx context.Context, m Member, key string, why error) {
	if !f.Owners.Prune(ctx, m.ID, key) {
		return
	}
	level := slog.LevelWarn
	if errors.Is(why, errDraining) {
		level = slog.LevelInfo
	}
	f.Logger.Log(ctx, level, "member pruned", "member", m.ID, "address", m.Address, "error", why)
}
