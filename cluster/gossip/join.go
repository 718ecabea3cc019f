package gossip

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	// joinRetryInterval is how often an unsettled node tries to join.
	joinRetryInterval = 500 * time.Millisecond
	// maxJoinTargets caps the addresses that one join attempt contacts. They are chosen at random, so that all are tried
	// eventually.
	maxJoinTargets = 16
	// lostMemberTTL is how long join attempts include the last address of a departed member. That is the only way to heal a
	// partition if all seed addresses are on one side.
	lostMemberTTL = 10 * time.Minute
	// rejectionQuietPeriod is how long a node must go without a rejection to count as accepted again. One attempt is not enough,
	// because it may not contact every member.
	rejectionQuietPeriod = 30 * time.Second
	// keySetting is the setting to check when members cannot decrypt this node's gossip.
	keySetting = "AQUIFER_CLUSTER_GOSSIP_KEY"
	// networksSetting is the setting behind Config.Admit.
	networksSetting = "AQUIFER_TRUSTED_NETWORKS"
)

// ErrRefused is the Roster.Unsettled error of a node that reached a member and was rejected.
var ErrRefused = errors.New("a member rejected the join")

// errUntrusted is the ErrRefused that Config.Admit causes, at either node.
var errUntrusted = fmt.Errorf("%w", ErrRefused)

// ErrOnlySeed is the Roster.Unsettled error of a node whose seeds name only itself. It still waits, because other members may have it
// as their seed.
var ErrOnlySeed = errors.New("no other member was found yet: the seeds name only this node")

// errStalled means that a seed accepted the connection and did not respond in time.
var errStalled = errors.New("a seed is slow")

// joinLoop repeats join attempts until ctx is canceled.
func (s *session) joinLoop(ctx context.Context) {
	for ctx.Err() == nil {
		s.tryJoin(ctx)
		pause := joinRetryInterval
		if s.hasSettled() {
			pause = s.v.cfg.Tuning.Rejoin
		}
		// Jitter keeps nodes that started together from staying in step.
		pause = pause/2 + rand.N(pause)
		ctxtime.Sleep(ctx, pause)
	}
}

func (s *session) hasSettled() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.settled
}

// tryJoin contacts addresses that may belong to members that this node does not know. An unsettled node also contacts known
// members, because it needs them to confirm that they have seen it.
func (s *session) tryJoin(ctx context.Context) {
	found, unreachable := s.v.lookUpAll(ctx)
	onlySeed := unreachable == nil && len(found) > 0 && !slices.ContainsFunc(found, s.isOther)
	var refused error
	stalled := false
	for _, err := range s.syncWithAll(s.choose(found)) {
		stalled = stalled || errors.Is(err, errStalled)
		if errors.Is(err, ErrRefused) {
			refused = err
		} else if err != nil {
			unreachable = err
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if ctx.Err() != nil {
		return
	}
	s.rejected, s.unreachable, s.stalled = refused, unreachable, stalled
	s.onlySeed = onlySeed
	s.logRejection(time.Now())
}

// isOther reports whether a seed's address may be that of another node. Nodes on one machine may differ only in their loopback address.
func (s *session) isOther(seed netip.AddrPort) bool {
	ip, own := seed.Addr(), s.addr.Addr()
	alias := ip.IsLoopback() && (!own.IsLoopback() || ip.Is4() != own.Is4())
	return seed.Port() != s.addr.Port() || ip != own && !alias
}

// logRejection logs when members start to reject this node, and when none has for rejectionQuietPeriod. The caller must hold
// s.mu.
func (s *session) logRejection(now time.Time) {
	switch {
	case s.rejected != nil && s.rejectedAt.IsZero():
		setting := keySetting
		if errors.Is(s.rejected, errUntrusted) {
			setting = networksSetting
		}
		s.v.deps.Logger.Warn("members reject this node's gossip", "error", s.rejected.Error(), "setting", setting, "settled", s.settled)
		s.rejectedAt = now
	case s.rejected != nil:
		s.rejectedAt = now
	case s.unreachable == nil && !s.rejectedAt.IsZero() && now.Sub(s.rejectedAt) > rejectionQuietPeriod:
		s.v.deps.Logger.Info("members accept this node's gossip again", "settled", s.settled)
		s.rejectedAt = time.Time{}
	}
}

// lookUpAll resolves the seed addresses. It returns those that resolved, and the errors of the others.
func (v *View) lookUpAll(ctx context.Context) ([]netip.AddrPort, error) {
	found, errs := make([][]netip.AddrPort, len(v.join)), make([]error, len(v.join))
	var lookUps sync.WaitGroup
	for i, p := range v.join {
		lookUps.Go(func() { found[i], errs[i] = v.lookUp(ctx, p) })
	}
	lookUps.Wait()
	return slices.Concat(found...), errors.Join(errs...)
}

// choose picks the addresses to contact in one attempt.
func (s *session) choose(found []netip.AddrPort) []netip.AddrPort {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.lost, func(_ netip.AddrPort, since time.Time) bool { return time.Since(since) > lostMemberTTL })
	found = slices.AppendSeq(found, maps.Keys(s.lost))
	known := make(map[netip.AddrPort]bool)
	for _, p := range s.seen {
		known[p.addr] = true
	}
	if !s.settled {
		found = slices.AppendSeq(found, maps.Keys(known))
		clear(known)
	}
	known[s.addr] = true
	found = slices.DeleteFunc(found, func(a netip.AddrPort) bool {
		again := known[a]
		known[a] = true
		return again
	})
	rand.Shuffle(len(found), func(i, j int) { found[i], found[j] = found[j], found[i] })
	return found[:min(len(found), maxJoinTargets)]
}

func (s *session) syncWithAll(addresses []netip.AddrPort) []error {
	errs := make([]error, len(addresses))
	var calls sync.WaitGroup
	for i, a := range addresses {
		calls.Go(func() { errs[i] = s.syncWith(a) })
	}
	calls.Wait()
	return errs
}

// syncWith runs a push/pull sync with the node at an address.
func (s *session) syncWith(a netip.AddrPort) error {
	if s.v.cfg.checksAddresses() && !s.v.cfg.Admit(a.Addr()) {
		return fmt.Errorf("%w: the seed %s is not in this node's %s", errUntrusted, a, networksSetting)
	}
	_, err := s.list.Join([]string{a.String()})
	if err == nil {
		return nil
	}
	text := firstErrorText(err)
	for _, words := range []string{"could decrypt the message", "encryption is configured", "encryption is not configured"} {
		if strings.Contains(text, words) {
			return fmt.Errorf("%w: the node at %s has a different gossip key", ErrRefused, a)
		}
	}
	if strings.Contains(text, untrustedText) {
		return fmt.Errorf("%w: the node at %s has no gossip key, and this node is not in its %s", errUntrusted, a, networksSetting)
	}
	if strings.Contains(text, "i/o timeout") && !strings.Contains(text, "dial") {
		return fmt.Errorf("%w: %s", errStalled, text)
	}
	return errors.New(text)
}

// firstErrorText returns the text of a memberlist error without its multi-error wrapper.
func firstErrorText(err error) string {
	if several, ok := errors.AsType[interface {
		error
		WrappedErrors() []error
	}](err); ok {
		if list := several.WrappedErrors(); len(list) > 0 {
			err = list[0]
		}
	}
	return err.Error()
}
