package pauses

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/network/hostname"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A node applies each command to a host's override once, because an operator may then change the override of that node
// alone. It records the command as followed after the override is stored, so a crash repeats it and never loses it.

// writeTimeout is how long a request waits for its change to be stored.
const writeTimeout = 10 * time.Second

// commands are the latest commands that cover a host at this node.
type commands struct {
	Pause record `cbor:"1,keyasint"`
	// Limit has the time LimitAt.
	Limit   limitValue `cbor:"2,keyasint"`
	LimitAt int64      `cbor:"3,keyasint"`
	// Scope is store.Override.Scope.
	Scope fanout.Scope `cbor:"4,keyasint,omitempty"`
}

// byHost returns the commands of each host that has any.
func (rs *records) byHost() map[string]commands {
	hosts := rs.routeHosts()
	for name := range rs.limits {
		hosts = append(hosts, name.Host)
	}
	all := make(map[string]commands)
	for _, host := range hosts {
		pause := rs.backends[routeKey(host)]
		pause.ForFleet = false // it makes no difference to the override
		limit, _ := rs.limitOf(host)
		all[host] = commands{pause, limitValueOf(limit), limit.SetAt, fanout.Scope(limit.Scope)}
	}
	return all
}

// save waits until the records are in effect on this node, and stored.
func (s *Service) save(ctx context.Context) error {
	return cmp.Or(s.follow(ctx, writeTimeout), s.cfg.Table.Save(ctx))
}

// keepFollowing applies each change until ctx ends. It repeats that each second, because a write may have failed, and a
// reload may add a route to a paused server.
func (s *Service) keepFollowing(ctx context.Context) {
	for {
		var tick <-chan time.Time
		if s.follow(ctx, writeTimeout) != nil || len(s.current().servers) > 0 {
			tick = time.After(reportInterval)
		}
		select {
		case <-ctx.Done():
			return
		case <-s.unfollowed:
			s.expireUnused()
		case <-tick:
		}
	}
}

// follow makes the overrides of hosts match the records. Its error is a fault.
func (s *Service) follow(ctx context.Context, timeout time.Duration) (err error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	select {
	case s.following <- struct{}{}:
		defer func() { <-s.following }()
	case <-ctx.Done():
		const detail = "the change takes effect once the previous one is stored"
		return &fault.Error{Kind: fault.Unavailable, Detail: detail, RetryAfter: time.Second, Err: ctx.Err()}
	}
	s.followServers()
	rs := s.current()
	defer s.releasePending(rs)
	for host, wanted := range rs.byHost() {
		err = cmp.Or(err, s.followHost(ctx, host, wanted))
	}
	return cmp.Or(err, s.saveCopies(ctx))
}

// followHost applies the commands that a host's override has not followed yet. The caller holds the following slot.
func (s *Service) followHost(ctx context.Context, host string, wanted commands) error {
	done := s.followed[host]
	defer func() {
		if done != s.followed[host] {
			s.followed[host] = done
			s.cfg.Table.Put(followedKind.record(fanout.Node, host, done, 0))
		}
	}()
	if done.Pause != wanted.Pause {
		if err := s.cfg.Hosts.Pause(ctx, host, wanted.Pause.Paused); err != nil {
			return err
		}
		done.Pause = wanted.Pause
	}
	if done != wanted {
		o := wanted.Limit.override(wanted.Scope)
		if err := s.cfg.Hosts.Limit(ctx, host, o.At(time.Now())); err != nil {
			return err
		}
		done = wanted
	}
	return nil
}

// join lets the node send once it has applied what the table's first exchange has brought.
func (s *Service) join(ctx context.Context) {
	if s.Alone() {
		return
	}
	s.cfg.Table.Await(ctx)
	_ = s.follow(ctx, reportTimeout) // keepFollowing tries again
	s.mu.Lock()
	close(s.joined)
	s.apply()
	s.mu.Unlock()
	s.cfg.Released()
}

// AwaitJoin waits out the node's first exchange, during which Holds would rule out a direct attempt. s may be nil.
func (s *Service) AwaitJoin(ctx context.Context) {
	if s != nil && !chans.Poll(s.joined) {
		chans.Await(ctx, s.joined)
	}
}

// Holds reports whether a host's jobs must wait, because the node may have missed its pause or its limit. Calls of
// routes wait only for the first exchange, so that a site outlasts the loss of its other nodes. Holds takes no lock of
// the Service, so a queue may call it. s may be nil.
func (s *Service) Holds(host string) bool {
	if s == nil {
		return false
	}
	wait := s.cfg.Table.Wait() // first, because the table ends its wait after markPending
	if !chans.Poll(s.joined) || (*s.pending.Load())[host] {
		return true
	}
	if wait == fleetstate.NoWait {
		return false
	}
	if _, isPool := job.PoolOfHost(host); isPool || hostname.IsLoopback(host) {
		return false
	}
	return wait != fleetstate.ForUnlisted || !slices.Contains(s.cfg.RouteHosts(), host)
}

// markPending holds the hosts whose commands have changed. The caller holds s.mu.
func (s *Service) markPending(before, after *records) {
	pending, earlier := make(map[string]bool), before.byHost()
	maps.Copy(pending, *s.pending.Load())
	for host, c := range after.byHost() {
		if c != earlier[host] {
			pending[host] = true
		}
	}
	for server := range after.servers {
		if k := routeKey(server); after.atServer(k, server) != before.atServer(k, server) {
			pending[server] = true
		}
	}
	s.pending.Store(&pending)
}

// releasePending ends those holds, unless the records have changed again. A write that has failed does not keep them,
// or a full disk would turn a limit into a pause.
func (s *Service) releasePending(followed *records) {
	s.mu.Lock()
	releases := s.records == followed && len(*s.pending.Load()) > 0
	if releases {
		s.pending.Store(new(map[string]bool))
	}
	s.mu.Unlock()
	if releases {
		s.cfg.Released()
	}
}
