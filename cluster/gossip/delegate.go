package gossip

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/aquifer-fleet/aquifer/cluster"
)

// This file implements memberlist's delegate interfaces. memberlist holds its lock during these callbacks, so they only record
// state.

const (
	foreignText    = "the node belongs to another region"
	badAddressText = "the node has no usable address"
)

var errBadAddress = errors.New(badAddressText)

// NodeMeta returns this node's encoded metadata.
func (s *session) NodeMeta(limit int) []byte {
	s.mu.Lock()
	settled := s.settled
	s.mu.Unlock()
	b, err := s.v.codec.encode(nodeMeta{s.v.Roster().Self, s.started, settled, s.v.cfg.Region})
	if err != nil || len(b) > limit {
		// New has checked the size. Other nodes ignore a node without metadata.
		s.v.deps.Logger.Error("cannot encode node metadata", "bytes", len(b), "limit", limit)
		return nil
	}
	return b
}

// LocalState returns the nodes that this node has seen. Both sides of a join send it.
func (s *session) LocalState(join bool) []byte {
	if !join {
		return nil
	}
	s.mu.Lock()
	r := joinState{From: s.v.cfg.Self.ID, Seen: make(map[string]incarnation, len(s.seen))}
	for id, p := range s.seen {
		r.Seen[id] = incarnation{p.addr.String(), p.started.UnixMilli()}
	}
	s.mu.Unlock()
	b, err := s.v.codec.encodeJoinState(r)
	if err != nil {
		return nil // the peer stays unsettled and tries another member
	}
	return b
}

// MergeRemoteState marks this node as accepted if the peer has seen this very process. A matching address is not enough, because
// an earlier process may have had the same address. The start time must match too.
func (s *session) MergeRemoteState(b []byte, _ bool) {
	r, err := s.v.codec.decodeJoinState(b)
	if err != nil {
		s.v.metrics.dropped.WithLabelValues(dropMalformed).Inc()
		return
	}
	if self := s.v.cfg.Self.ID; r.From != self && r.Seen[self] == (incarnation{s.addr.String(), s.started.UnixMilli()}) {
		s.mu.Lock()
		s.accepted, s.acceptedAt = true, time.Now()
		s.mu.Unlock()
	}
}

// NotifyMsg ignores user messages, which this package does not send.
func (s *session) NotifyMsg([]byte) {}

// GetBroadcasts has nothing to send.
func (s *session) GetBroadcasts(int, int) [][]byte { return nil }

// NotifyAlive rejects nodes from another region, and nodes without a usable or trusted address.
func (s *session) NotifyAlive(n *memberlist.Node) error {
	// A node with unreadable metadata stays in the gossip. It may run a later release, whose nodes need it to reach each other.
	meta, err := s.v.codec.decode(n.Name, n.Meta)
	if own := s.v.cfg.Region; own != "" && meta.region != "" && meta.region != own {
		return fmt.Errorf(foreignText+": %q, not %q", meta.region, own)
	}
	if n.Name == s.v.cfg.Self.ID {
		return nil
	}
	at := addressOf(n.Addr, n.Port)
	if !at.IsValid() {
		return errBadAddress
	}
	if s.v.cfg.checksAddresses() && !s.v.cfg.Admit(at.Addr()) { // a member with a wider list passes such a node on
		return fmt.Errorf(untrustedText+": %s", at.Addr())
	}
	if err == nil && meta.member.Region != s.v.cfg.Self.Region {
		return fmt.Errorf(foreignText+": %q, not %q", meta.member.Region, s.v.cfg.Self.Region)
	}
	return nil
}

// NotifyJoin records a node that has joined or rejoined.
func (s *session) NotifyJoin(n *memberlist.Node) {
	s.updatePeer(n, func() {
		s.changed = time.Now()
		s.v.metrics.changes.WithLabelValues("joined").Inc()
		s.v.deps.Logger.Info("member joined", "member", n.Name, "at", s.seen[n.Name].addr.String())
	})
}

// NotifyUpdate records a node's new metadata.
func (s *session) NotifyUpdate(n *memberlist.Node) { s.updatePeer(n, func() {}) }

// NotifyLeave records that a node has left or died.
func (s *session) NotifyLeave(n *memberlist.Node) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p, known := s.seen[n.Name]
	if s.closed || !known {
		return
	}
	delete(s.seen, n.Name)
	s.lost[p.addr] = time.Now()
	s.changed = time.Now()
	s.v.metrics.changes.WithLabelValues("left").Inc()
	s.v.deps.Logger.Info("member left", "member", n.Name, "at", p.addr.String())
	s.publish()
}

func (s *session) updatePeer(n *memberlist.Node, then func()) {
	if n.Name == s.v.cfg.Self.ID {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return
	}
	meta, err := s.v.codec.decode(n.Name, n.Meta)
	p := peer{addr: addressOf(n.Addr, n.Port), nodeMeta: meta, unreadable: err != nil}
	if before := s.seen[n.Name]; p.unreadable && !before.unreadable {
		s.v.deps.Logger.Warn("ignoring a node with unreadable metadata",
			"member", n.Name, "at", p.addr.String(), "error", err.Error())
	}
	s.seen[n.Name] = p
	delete(s.lost, p.addr)
	then()
	s.publish()
}

// NotifyConflict handles an ID that is in use at two addresses.
func (s *session) NotifyConflict(_, other *memberlist.Node) {
	if other.Name != s.v.cfg.Self.ID {
		return // the nodes concerned get their own notification
	}
	meta, err := s.v.codec.decode(other.Name, other.Meta)
	at := addressOf(other.Addr, other.Port)
	if err != nil {
		meta.member.Address = at.String()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r := &conflict{nodeMeta: meta, addr: at, reportedAt: time.Now()}
	if !r.outranks(s) {
		s.logConflict(r)
		return // the other node reaches the same conclusion and yields
	}
	s.conflict = r
	if !s.settled {
		s.accepted, s.changed = false, time.Now()
	}
}

// publish updates the roster from the nodes seen. The caller must hold s.mu.
func (s *session) publish() {
	if s.closed {
		return
	}
	members := make([]cluster.Member, 0, len(s.seen))
	unread := 0
	for _, p := range s.seen {
		if p.unreadable {
			unread++
			continue
		}
		members = append(members, p.member)
	}
	s.v.metrics.unreadable.Set(float64(unread))
	unsettled := s.unsettled
	s.v.Edit(func(r *cluster.Roster) { r.Members, r.Unsettled = members, unsettled })
}

// addressOf returns a node's address, or the zero value if the address is unusable.
func addressOf(ip net.IP, port uint16) netip.AddrPort {
	a, ok := netip.AddrFromSlice(ip)
	if !ok || port == 0 || a.IsUnspecified() || a.IsMulticast() {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(a.Unmap(), port)
}
