package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/network/dialerr"
	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
)

const (
	// authCheckTimeout bounds the wait for other members to accept or reject this node's signature.
	authCheckTimeout = 2 * time.Second
	// authCheckTTL is how long the result is cached. It is short because a secret or a clock may be corrected at any time.
	authCheckTTL = time.Second
)

// authChecks caches, for each member that rejects this node's signature, whether the other members accept it. The zero value is
// an empty cache. It is safe for concurrent use.
type authChecks struct {
	mu       sync.Mutex // guards byMember
	byMember map[string]*authCheck
}

// authCheck is one running or finished check of whether the other members accept this node's signature.
type authCheck struct {
	done     chan struct{} // closed when the check has finished
	accepted bool          // set before done is closed
	expires  time.Time     // set before done is closed
}

// expired reports whether the check has finished and its result is too old to use.
func (b *authCheck) expired(now time.Time) bool {
	done := chans.Poll(b.done)
	return done && !now.Before(b.expires)
}

// get returns the current check for the rejecting member id. If there is none, it starts one that runs ask. Concurrent callers
// share one check.
func (b *authChecks) get(id string, ask func() bool) *authCheck {
	b.mu.Lock()
	defer b.mu.Unlock()
	now := time.Now()
	maps.DeleteFunc(b.byMember, func(_ string, old *authCheck) bool { return old.expired(now) })
	if known := b.byMember[id]; known != nil {
		return known
	}
	asked := &authCheck{done: make(chan struct{})}
	if b.byMember == nil {
		b.byMember = make(map[string]*authCheck)
	}
	b.byMember[id] = asked
	go func() {
		defer close(asked.done)
		asked.accepted = ask()
		asked.expires = time.Now().Add(authCheckTTL)
	}()
	return asked
}

// acceptedElsewhere reports whether this node may fail over from m, which rejects its signature. That is the case if another
// member accepts the signature, or if none of the rejecting members is ready. Otherwise this node's own secret or clock is wrong,
// and failing over would make it the owner of every tenant. The result is cached for authCheckTTL.
func (f *Forwarder) acceptedElsewhere(ctx context.Context, m Member) bool {
	found := f.authChecks.get(m.ID, func() bool { return f.checkOthers(context.WithoutCancel(ctx), m) })
	if !chans.Await(ctx, found.done) {
		return false
	}
	return found.accepted
}

// checkOthers polls all members except m in parallel. If none accepts the signature, it reports whether all rejecting members are
// unready.
func (f *Forwarder) checkOthers(ctx context.Context, m Member) bool {
	others := slices.DeleteFunc(f.others(), func(other Member) bool { return other.ID == m.ID || f.Owners.pruned.has(other) })
	v := f.poll(ctx, others)
	if v.acceptedBy != "" {
		return true
	}
	serves, _ := f.anyServes(ctx, append(v.rejectedBy, m))
	return !serves
}

// others returns all other members in ID order, starting after this node and wrapping around.
func (f *Forwarder) others() []Member {
	now := f.Owners.candidates.get()
	i, there := slices.BinarySearchFunc(now.members, now.roster.Self.ID, byID)
	if !there {
		return slices.Clone(now.members)
	}
	return slices.Concat(now.members[i+1:], now.members[:i])
}

// pollResult records which members accept or reject this node's signature.
type pollResult struct {
	// acceptedBy is the ID of a member that accepts the signature, or empty if none does.
	acceptedBy string
	// rejectedBy lists the members that reject the signature, and err is one of their errors. The list may be incomplete if
	// acceptedBy is set.
	rejectedBy []Member
	err        error
	timedOut   bool // a reachable member did not respond
	// untrusted is the error for a member whose certificate this node rejects.
	untrusted error
}

// merge combines v with the result of polling further members.
func (v pollResult) merge(more pollResult) pollResult {
	return pollResult{
		acceptedBy: more.acceptedBy, rejectedBy: append(v.rejectedBy, more.rejectedBy...), err: cmp.Or(v.err, more.err),
		timedOut: v.timedOut || more.timedOut, untrusted: cmp.Or(v.untrusted, more.untrusted),
	}
}

// poll sends a signed probe to the members in parallel. It returns as soon as one accepts the signature.
func (f *Forwarder) poll(ctx context.Context, members []Member) (v pollResult) {
	ctx, cancel := context.WithTimeout(ctx, authCheckTimeout)
	defer cancel()
	type answer struct {
		of  Member
		err error
	}
	answers := make(chan answer, len(members))
	for _, m := range members {
		go func() { answers <- answer{m, f.ready(ctx, m)} }()
	}
	for range members {
		switch a := <-answers; {
		case a.err == nil, errors.Is(a.err, errNotReady):
			v.acceptedBy = a.of.ID
			return v
		case errors.Is(a.err, errWrongNode):
		case errors.Is(a.err, errSignatureRejected):
			v.rejectedBy, v.err = append(v.rejectedBy, a.of), a.err
		case dialerr.BadCertificate(a.err):
			v.untrusted = fmt.Errorf("this node rejects the TLS certificate of %s, and reaches no other member: %w", a.of.ID, a.err)
		case errors.Is(a.err, errNoResponse), errors.Is(a.err, errNoSocket), errors.Is(a.err, liveness.ErrSilent):
			v.timedOut = true
		}
	}
	return v
}
