package liveness

import (
	"context"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
)

// Kind determines what a peer's silence does to a request.
type Kind int

const (
	// Once is a request that keeps waiting after it was sent, because the peer may still act on it.
	Once Kind = iota
	// Repeatable is a request that may be given up after it was sent.
	Repeatable
	// Patient is a Repeatable request without an alternative, which therefore waits out a pause of a few seconds.
	Patient
	// Probe is a request that is sent even to a silent peer.
	Probe
)

type kindKey struct{}

// WithKind returns a context for requests of kind k.
func WithKind(ctx context.Context, k Kind) context.Context {
	return context.WithValue(ctx, kindKey{}, k)
}

// KindOf returns the kind of the requests under ctx, which is Once by default.
func KindOf(ctx context.Context) Kind {
	k, _ := ctx.Value(kindKey{}).(Kind)
	return k
}

// Admit returns nil when a request may be sent to a peer. It waits while the peer is suspect.
func (m *Monitor) Admit(ctx context.Context, p Peer) error {
	for {
		verdict, err := m.tryAdmit(p, KindOf(ctx))
		if verdict == nil {
			return err
		}
		if !chans.Await(ctx, verdict) {
			return context.Cause(ctx)
		}
	}
}

func (m *Monitor) tryAdmit(p Peer, k Kind) (verdict <-chan struct{}, _ error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch s := m.peers[p]; {
	case s == nil:
	case k == Probe || !s.suspect():
		s.asked = true
	case s.fails(k):
		return nil, ErrSilent
	default:
		if s.verdict == nil {
			s.verdict = make(chan struct{})
		}
		verdict = s.verdict
	}
	return verdict, nil
}

// Request is a request that a Monitor watches.
type Request struct {
	// Stall measures the request's waits for the peer. A response that keeps arriving is never aborted.
	Stall httpcopy.Stall

	peer   *state
	kind   Kind
	cancel context.CancelCauseFunc
}

// Watch cancels a request with ErrSilent when its kind and the peer's state require it, until the caller calls Unwatch.
func (m *Monitor) Watch(p Peer, k Kind, cancel context.CancelCauseFunc) *Request {
	m.mu.Lock()
	defer m.mu.Unlock()
	r := &Request{peer: m.stateOf(p), kind: k, cancel: cancel}
	r.peer.watched[r] = struct{}{}
	return r
}

// Unwatch ends a Watch. r may be nil.
func (m *Monitor) Unwatch(r *Request) {
	if r == nil {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	delete(r.peer.watched, r)
}
