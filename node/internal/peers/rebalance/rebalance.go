// Package rebalance returns waiting work to the owners of its tenants. Without it, a rolling restart would leave a cluster's whole
// backlog with a few members, and a new member would take no part of it.
//
// Work moves only to a member that ranks higher for its tenant, or that owns its route. Members whose views differ therefore cannot
// pass it in a circle.
//
// A node scans its store once no member has joined or left for 30 s. It repeats the scan every 30 s, or every few
// minutes if the store is large. This work stays:
//
//   - A backlog that will end within a minute, because moving would gain little.
//   - A user's jobs for a target, while the owner has more than a tenth as many of them as this node. They would wait
//     behind all those newer jobs.
//   - The requests of a batch, and a call whose client waits.
//   - Work for a target that the owner cannot send to, or that would exceed the owner's backlog limit.
//   - Work for which the two nodes have different pauses, overrides, allowed domains or egress settings, because
//     moving would bypass them.
//   - Work for a loopback address or a Unix socket, which is a different server on each node. If such work was handed
//     off, it returns only to the node that first accepted it.
//   - All work of a node in drain mode, or of one that registers with a control plane and has reserved_for, role,
//     pools or Valkey membership.
//
// If a node fails in the middle of a move, two nodes run one user's jobs until the rest has moved. Jobs with an order
// key keep their order even then.
//
// Finished jobs return too, and without those waits; see FinishedMover.
//
// A finished job lives on its tenant's owner, so that a new idempotency key needs no lookup. A node scans its digests when the
// members change or jobs arrive, and otherwise every 5 s, or less often in a large store. It returns the jobs of others in three
// steps:
//
//   - It asks the owner which of them it has with all their changes. A member that returns with its disk has nearly all.
//   - It sends the rest. The owner merges each with its own copy: the later redrive wins, and so does the later delivery.
//   - It asks again, and deletes the confirmed jobs that have not changed meanwhile.
//
// Until then the owner may show an earlier state, so a redrive or a redelivery by filter asks the members for changed copies. A job
// stays where it is while its owner is full, in drain mode, and under a control plane that places tenants.
//
// A deleted job may have a copy on an absent disk if it is older than the last change of the members, or than the last move between
// regions. It then leaves a tombstone in package fleetstate until it would have expired. A node of any region deletes its copy when
// it gets that record.
package rebalance

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/reach"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	tick = time.Second
	// A scan that has moved nothing is followed by a pause of this many times its duration: retryPause if work of other members
	// has stayed, and otherwise idlePause. A node also gets such work while its owner is full.
	retryPause, idlePause = 50, 1000
)

// Config configures a Service.
type Config struct {
	Cluster        *membership.Cluster
	Mover          *reach.Mover
	Jobs, Webhooks *queue.Queue
	// Enabled reports whether the node gives and takes work at present.
	Enabled func() bool
	// Guards describes the settings that restrict where the node sends requests.
	Guards string
	// Override returns an operator's pause and limits for a host at this node.
	Override func(host string) store.Override
	// Room returns how many more jobs the backlog of a target may have.
	Room     func(target string) int
	HasRoute func(name string) bool
	Logger   *slog.Logger
}

// Service decides when and which work returns, and serves the questions of peers at Path. It is safe for concurrent use.
type Service struct {
	Config
	members stability
	arrived atomic.Bool
}

// Arrived notes that a peer has handed off work, perhaps in a restart that was too brief to change the members.
func (s *Service) Arrived() { s.arrived.Store(true) }

// Run scans the store after each change of the members, and from time to time, until ctx ends.
func (s *Service) Run(ctx context.Context, move membership.MoveFunc) {
	var watching sync.WaitGroup
	defer watching.Wait()
	watching.Go(func() {
		ctxtime.Every(ctx, tick, func(context.Context) { s.members.observe(s.Cluster.ServingPeers()) })
	})
	var scanned int
	var next time.Time
	for range ctxtime.Rounds(ctx, tick) {
		if s.arrived.Swap(false) && time.Until(next) > stableFor {
			next = time.Now().Add(stableFor)
		}
		if version, ok := s.members.ready(); ok && s.Enabled() && (version != scanned || time.Now().After(next)) {
			pause := s.scan(ctx, move)
			scanned, next = version, time.Now().Add(max(pause, stableFor))
		}
	}
}

// scan moves the work of other members, and returns the pause until the next scan.
func (s *Service) scan(ctx context.Context, move membership.MoveFunc) time.Duration {
	began, p := time.Now(), newPlan(s)
	moved := move(ctx, p.destination)
	switch took := time.Since(began); {
	case moved > 0:
		s.Logger.Info("returned work to its owners", "moved", moved, "stayed", p.foreign-moved, "took", took.String())
		return 0
	case p.foreign > 0:
		return retryPause * (took - p.asking)
	default:
		return idlePause * took
	}
}

func (s *Service) queueOf(line job.Line) *queue.Queue {
	if line == job.Deliveries {
		return s.Webhooks
	}
	return s.Jobs
}
