package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync/atomic"
	"time"
)

// ErrAuthUnchecked is why a node with settled membership owns nothing before its first check that peers accept its signature.
var ErrAuthUnchecked = errors.New("this node has not yet checked that its peers accept its signature")

// authStatus records whether the peers' acceptance of this node's signature allows it to own tenants. The zero value allows
// ownership and disables the check. It is safe for concurrent use.
//
// A node that all peers reject must own nothing, because the peers skip it and take over its tenants.
type authStatus struct {
	enabled bool
	reason  atomic.Pointer[error] // nil if the node may own tenants
}

// err returns the reason why the node must own nothing, or nil if it may own tenants.
func (s *authStatus) err() error {
	if why := s.reason.Load(); why != nil {
		return *why
	}
	return nil
}

func (s *authStatus) set(why error) {
	if why == nil {
		s.reason.Store(nil)
		return
	}
	s.reason.Store(&why)
}

// watchAuthStatus checks that the other members accept this node's signature, once a second and on every view change, until ctx
// is canceled.
func (f *Forwarder) watchAuthStatus(ctx context.Context) {
	warned, monitor := false, authMonitor{Forwarder: f}
	view := f.Owners.candidates.view
	watchView(ctx, view, probeInterval, func() {
		if view.Roster().Unsettled != nil {
			monitor.yieldingSince = time.Time{} // an unsettled node sees no peers to yield to
			return
		}
		why := monitor.check(ctx)
		if ctx.Err() != nil {
			return
		}
		f.Owners.auth.set(why)
		switch {
		case why != nil && !warned:
			f.Logger.WarnContext(ctx, "node is not accepting work", "error", why)
		case why == nil && warned:
			f.Logger.InfoContext(ctx, "node is accepting work again")
		}
		warned = why != nil
	})
}

// yieldTimeout is how long a rejected node waits for a peer with precedence to become ready before it takes ownership itself.
const yieldTimeout = 10 * time.Second

// authMonitor holds the state between successive checks of this node's signature.
type authMonitor struct {
	*Forwarder
	acceptedBy    string    // the member that last accepted the signature
	yieldingSince time.Time // when the node began to yield to peers; zero if it is not yielding
}

// check returns an error if this node must own nothing: a certificate cuts it off, or no responding peer accepts its signature and
// it loses the tie-break. A check usually costs one request, to the member that last accepted the signature.
func (l *authMonitor) check(ctx context.Context) error {
	others := l.others()
	if i := slices.IndexFunc(others, func(m Member) bool { return m.ID == l.acceptedBy }); i > 0 {
		others[0], others[i] = others[i], others[0]
	}
	next := min(1, len(others))
	v := l.poll(ctx, others[:next])
	if v.acceptedBy == "" {
		v = v.merge(l.poll(ctx, others[next:]))
	}
	if len(others) > 0 && l.usesTLS() {
		if err := l.checkCertificates(ctx, v); err != nil {
			return err
		}
	}
	if v.acceptedBy != "" || !l.Owners.auth.enabled {
		l.acceptedBy, l.yieldingSince = v.acceptedBy, time.Time{}
		return nil
	}
	return l.breakTie(ctx, v)
}

// breakTie decides whether a node whose signature no peer accepts may own tenants, and returns an error if not. Among nodes that
// all reject each other, only one may own tenants: the node that is already ready, or else the node with the lowest ID if it
// becomes ready within yieldTimeout.
func (l *authMonitor) breakTie(ctx context.Context, v pollResult) error {
	authErr := l.Owners.auth.err()
	if v.err != nil {
		v.err = fmt.Errorf("all reachable peers reject this node's signature; check AQUIFER_PEER_SECRET and the clock: %w", v.err)
	}
	serves, silent := l.anyServes(ctx, v.rejectedBy)
	switch {
	case serves:
		l.yieldingSince = time.Time{}
		return v.err
	case authErr != nil && (silent || v.shouldYield(l.self(), authErr)):
		if l.yieldingSince.IsZero() {
			l.yieldingSince = time.Now()
		}
		if time.Since(l.yieldingSince) < yieldTimeout {
			return cmp.Or(v.err, authErr)
		}
	}
	l.yieldingSince = time.Time{}
	return nil
}

// shouldYield reports whether the node with ID self, which owns nothing because of authErr, should let a peer become ready first.
// It yields to a rejecting peer with a lower ID, and to a peer that timed out, because that peer may have rejected it earlier.
func (v pollResult) shouldYield(self string, authErr error) bool {
	return v.timedOut && !errors.Is(authErr, ErrAuthUnchecked) ||
		slices.ContainsFunc(v.rejectedBy, func(m Member) bool { return m.State == Active && m.ID < self })
}

// anyServes reports whether any of the members is ready. If none is, silent reports whether any of them failed to respond.
func (f *Forwarder) anyServes(ctx context.Context, members []Member) (serves, silent bool) {
	ctx, cancel := context.WithTimeout(ctx, authCheckTimeout)
	defer cancel()
	for _, m := range members {
		serves, err := f.serves(ctx, m)
		if serves {
			return true, false
		}
		silent = silent || err != nil
	}
	return false, silent
}

// serves reports whether a member is ready. It uses an unsigned GET /ready, which works even if the secrets differ.
func (f *Forwarder) serves(ctx context.Context, m Member) (bool, error) {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, m.Address+"/ready", http.NoBody)
	if err != nil {
		return false, err
	}
	resp, err := f.Transport.RoundTrip(r)
	if err != nil {
		return false, err
	}
	defer func() { _ = resp.Body.Close() }()
	_, _ = io.CopyN(io.Discard, resp.Body, maxDrainBytes) // so that its connection can be used again
	return resp.StatusCode == http.StatusOK, nil
}
