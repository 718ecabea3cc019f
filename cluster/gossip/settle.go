package gossip

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
)

const (
	// settleQuietPeriod is how long no member may join or leave before the membership counts as settled.
	settleQuietPeriod = time.Second
	// conflictTTL is how long an ID conflict lasts after it was last reported. While the other node is alive, every join attempt
	// reports the conflict, and an attempt takes up to four seconds. acceptedConflictTTL applies instead once a member has
	// accepted this node.
	conflictTTL         = 10 * time.Second
	acceptedConflictTTL = 5 * time.Second
	// conflictPings is how many pings the conflicting node must miss before the conflict counts as outdated.
	conflictPings = 3
	// stalledPatience replaces Tuning.Patience while a seed is slow. That seed is alive, so serving alone would split the cluster.
	stalledPatience = time.Minute
)

var (
	errJoining  = errors.New("no other member has confirmed the join yet")
	errChurning = errors.New("members are still joining or leaving")
)

// settleState tracks a session's progress toward a settled membership.
type settleState struct {
	began   time.Time
	changed time.Time // when a member last joined or left, or a conflict was reported
	// accepted is true if another member has seen this very process.
	accepted   bool
	acceptedAt time.Time // when a member last confirmed that
	conflict   *conflict
	// rejected is the error from a member that rejected the last join attempt. unreachable is the error from an address that the
	// attempt could not resolve or reach.
	rejected, unreachable error
	stalled               bool // the last join attempt met an errStalled
	onlySeed              bool // all seeds of that attempt resolved to this node
	// rejectedAt is when a member last rejected this node. It is zero if no rejection is recent.
	rejectedAt time.Time
	// settled never goes back to false: a settled node keeps serving alone if necessary.
	settled        bool
	unsettled      error
	loggedConflict netip.AddrPort // the conflicting node that was logged last
}

// conflict describes another node that has this node's ID.
type conflict struct {
	nodeMeta
	addr       netip.AddrPort
	reportedAt time.Time
}

// outranks reports whether the conflicting node wins against this session. A settled node wins over an unsettled one, then the
// older node wins, then the lower address.
func (r *conflict) outranks(s *session) bool {
	switch {
	case r.settled != s.settled:
		return r.settled
	case !r.started.Equal(s.started):
		return r.started.Before(s.started)
	default:
		return r.addr.Compare(s.addr) < 0
	}
}

func (r *conflict) isGone(now time.Time, accepted bool) bool {
	quiet := now.Sub(r.reportedAt)
	return quiet > conflictTTL || accepted && quiet > acceptedConflictTTL
}

// check returns the reason why the roster is not reliable yet, or nil if it is. others is the number of other nodes seen.
func (s settleState) check(now time.Time, self string, others int, joins bool, patience time.Duration) error {
	switch {
	case s.conflict != nil:
		return &cluster.TakenError{ID: self, Address: s.conflict.member.Address}
	case s.rejected != nil && !s.accepted:
		return s.rejected
	case others > 0 && !s.accepted:
		return errJoining
	case others > 0 && now.Sub(s.changed) < settleQuietPeriod && now.Sub(s.began) < patience:
		return errChurning
	case others == 0 && joins && (now.Sub(s.began) < patience || s.stalled && now.Sub(s.began) < stalledPatience):
		if s.onlySeed {
			return ErrOnlySeed
		}
		if s.unreachable != nil {
			return fmt.Errorf("no other member was found yet: %w", s.unreachable)
		}
		return errors.New("no other member was found yet")
	}
	return nil
}

// checkSettled updates whether the membership has settled.
func (s *session) checkSettled() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.settled {
		return
	}
	now := time.Now()
	if s.conflict != nil && s.conflict.isGone(now, s.accepted) {
		s.conflict = nil
	}
	patience := s.v.cfg.Tuning.Patience
	if s.v.cfg.WasAlone && s.onlySeed && len(s.seen)+len(s.lost) == 0 {
		patience = settleQuietPeriod
	}
	s.unsettled = s.check(now, s.v.cfg.Self.ID, len(s.seen), len(s.v.join)+len(s.lost) > 0, patience)
	if s.unsettled == nil {
		s.settled = true
		s.v.wake() // broadcast the new state
		s.v.deps.Logger.Info("membership settled", "others", len(s.seen), "after_ms", now.Sub(s.began).Milliseconds())
		if len(s.seen) == 0 && len(s.v.join) > 0 {
			s.v.deps.Logger.Warn("no other member found; serving alone and retrying the join")
		}
	}
	s.publish()
}

// mustYield reports whether this node must leave the gossip because of an ID conflict. That is the case if some members know this
// node and the conflicting node is alive. A node that no member has accepted just waits.
func (s *session) mustYield(ctx context.Context) bool {
	s.mu.Lock()
	r, settled, inViews := s.conflict, s.settled, time.Since(s.acceptedAt) < conflictTTL
	s.mu.Unlock()
	if r == nil || !settled && !inViews {
		return false
	}
	alive := s.isAlive(ctx, r)
	s.mu.Lock()
	defer s.mu.Unlock()
	if settled {
		s.conflict = nil // a live conflict is reported again; otherwise a member just had this node's old address
	}
	if !alive {
		return false
	}
	taken := &cluster.TakenError{ID: s.v.cfg.Self.ID, Address: r.member.Address}
	s.v.deps.Logger.Error("leaving the cluster because of a duplicate node id", "error", taken.Error())
	s.conflict, s.unsettled = r, taken
	s.publish()
	return true
}

// logConflict logs each conflicting node once. The caller must hold s.mu.
func (s *session) logConflict(r *conflict) {
	if s.loggedConflict != r.addr {
		s.v.deps.Logger.Warn("another node has this node's id", "address", r.member.Address, "at", r.addr.String())
	}
	s.loggedConflict = r.addr
}

// isAlive reports whether the conflicting node responds to a ping.
func (s *session) isAlive(ctx context.Context, r *conflict) bool {
	for range conflictPings {
		if ctx.Err() != nil {
			return false
		}
		if _, err := s.list.Ping(s.v.cfg.Self.ID, net.UDPAddrFromAddrPort(r.addr)); err == nil {
			return true
		}
	}
	return false
}
