// Package erasure deletes a user from the whole fleet.
//
// Local.Erase removes what one node holds. Service.Delete has every node call it, in rounds:
//
//  1. A survey finds the nodes that respond, and the hosts at which the user has sessions. It changes nothing.
//  2. The first pass ends the user's work everywhere.
//  3. The second pass removes what has moved between nodes during the first, and what a job at one node has written to
//     a session at another. A pass that has failed at some node is made up for by one more.
//
// A node that misses a round is left out of the later ones, so that a hung node costs only one short timeout. The
// deletion is then stored in package operations, and each node applies it through Stored.
//
// The owners of objects at a provider stay, because an object without an owner would be open to others. Those records
// have only a hash of the user's ID.
package erasure

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/operations"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Path is the route at which a node serves a round for itself or for its region.
const Path = "/internal/users/delete"

const (
	surveyTimeout = 10 * time.Second
	// passTimeout limits a pass at one node. Its report gets reportTime more.
	passTimeout, reportTime = 5 * time.Minute, 10 * time.Second
	// retryPause lets a job or a transcript finish its move before the next pass.
	retryPause = time.Second
	maxPasses  = 3
	// A pass checks its disk once in stuckCheckInterval, and gives it stuckTimeout for a sync.
	stuckCheckInterval, stuckTimeout = 2 * time.Second, 5 * time.Second
)

// Service deletes users. It is safe for concurrent use.
type Service struct {
	Local          *Local
	NodeID, Region string
	Peers          *fanout.Peers
	// Ready returns a fault until the node knows the members.
	Ready func() error
	// Absent returns the former members that have sessions or batches on their disks, or jobs in Valkey.
	Absent func() []string
	// Restoring reports whether this node may have jobs to restore from Valkey.
	Restoring  func() bool
	Operations *operations.Service
}

// round is the request and the response at Path.
type round struct {
	User  []byte // a header may have given it any bytes
	Host  string
	Scope fanout.Scope
	// Began is when the request began, by operations.Service.Now and in Unix ms.
	Began int64
	// Erases is false for the survey.
	Erases bool
	// Missed has the nodes and regions that have not responded. A request leaves those out.
	Missed []miss

	Sites   []site
	Removed Removed
	// Failed has the nodes that have responded with an error.
	Failed []miss
}

// miss is a node or a region at which a round has not succeeded.
type miss struct {
	// Region is that of the node that has found it, because members of two regions may have the same ID.
	Region string
	Node   client.SkippedNode
}

func (r *round) add(other round) {
	r.Sites = append(r.Sites, other.Sites...)
	r.Removed.add(other.Removed)
	r.Failed = append(r.Failed, other.Failed...)
	for _, m := range other.Missed {
		if !r.hasMissed(m.Region, m.Node.NodeID) {
			r.Missed = append(r.Missed, m)
		}
	}
}

func (r *round) hasMissed(region, name string) bool {
	return slices.ContainsFunc(r.Missed, func(m miss) bool { return m.Region == region && m.Node.NodeID == name })
}

// Delete deletes a user at all nodes. It returns a fault only before it has removed anything. From then on it continues
// if ctx ends.
func (s *Service) Delete(ctx context.Context, user User) (client.UserDeletion, error) {
	began := s.Operations.Now()
	q := round{User: []byte(user.ID), Host: user.Host, Scope: fanout.Fleet, Began: began.UnixMilli()}
	total, err := s.ask(ctx, q)
	if err = cmp.Or(err, ctx.Err(), total.checkOneHost()); err != nil {
		return client.UserDeletion{}, err
	}
	ctx, q.Erases = context.WithoutCancel(ctx), true
	for pass, succeeded := 0, 0; pass < maxPasses && succeeded < 2; pass++ {
		if len(total.Failed) > 0 {
			ctxtime.Sleep(ctx, retryPause)
		}
		q.Missed, total.Failed = total.Missed, nil
		got, err := s.ask(ctx, q)
		if err != nil {
			got.Failed = s.failure(err)
		}
		total.add(got)
		if len(got.Failed) == 0 {
			succeeded++
		}
	}
	return s.conclude(ctx, user, began, total), nil
}

// checkOneHost returns a fault unless a survey shows that each route has the user's ID at one host at most.
func (r *round) checkOneHost() error {
	if len(r.Failed) > 0 {
		n := r.Failed[0].Node
		return fault.New(fault.Unavailable, "nothing was deleted, because node %s cannot list the user's sessions: %s",
			n.NodeID, n.Error)
	}
	hosts := make(map[string][]string)
	for _, at := range r.Sites {
		hosts[at.Route] = append(hosts[at.Route], at.Host)
	}
	for _, at := range r.Sites {
		if all := slices.Compact(slices.Sorted(slices.Values(hosts[at.Route]))); len(all) > 1 {
			return fault.New(fault.Conflict, "host is required, because the route %s has this user's sessions at %.500s, "+
				"whose users may be different people; nothing was deleted", at.Route, strings.Join(all, ", "))
		}
	}
	return nil
}

// conclude stores the deletion if a node lacks it, and returns the response. That may be a node that was taken over or
// a drained region, which are not reported as skipped.
func (s *Service) conclude(ctx context.Context, user User, began time.Time, total round) client.UserDeletion {
	done := client.UserDeletion{UserID: user.ID, Removed: total.Removed.counts()}
	var names []string
	for _, m := range slices.Concat(total.Missed, total.Failed) {
		done.SkippedNodes = append(done.SkippedNodes, m.Node)
		names = append(names, m.Node.NodeID)
	}
	slices.SortFunc(done.SkippedNodes, func(a, b client.SkippedNode) int { return cmp.Compare(a.NodeID, b.NodeID) })
	request := operations.Request{Action: operations.DeleteUser, User: user.ID, Host: user.Host}
	stored := s.Operations.Store(ctx, request, began, names)
	done.OperationID, done.MayStillRun = stored.ID, stored.MayStillRun
	for i, n := range done.SkippedNodes {
		done.SkippedNodes[i].Stopped = stored.Stopped[n.NodeID]
		if !stored.Stopped[n.NodeID] {
			done.MayStillRun = true // even if it has the operation, it has not finished
		}
	}
	return done
}

// ServeHTTP serves Path.
func (s *Service) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(q round) (round, error) { return s.ask(r.Context(), q) })
}

var (
	errOlderRelease = errors.New("it runs v0.13.0, which cannot delete a user")
	errLeftOut      = errors.New("it has missed an earlier round")
)

// ask runs a round in its scope.
func (s *Service) ask(ctx context.Context, q round) (sum round, _ error) {
	if q.Scope == fanout.Node {
		return s.serveHere(ctx, q), nil
	}
	if err := s.Ready(); err != nil {
		return sum, err
	}
	send := func(ctx context.Context, peers exchange.Peers, to fanout.Missing, scope fanout.Scope) (round, error) {
		if q.hasMissed(s.Region, to.String()) {
			return round{}, errLeftOut
		}
		part := q
		part.Scope = scope
		return part.send(ctx, peers, cmp.Or(to.Node, to.Region))
	}
	timeout := surveyTimeout
	if q.Erases {
		timeout = passTimeout + reportTime
	}
	result, _ := fanout.Ask(ctx, s.Peers, fanout.Request[round]{
		Scope: q.Scope, Timeout: timeout, Results: true,
		Self: func(ctx context.Context) (round, error) { return s.serveHere(ctx, q), nil },
		Member: func(ctx context.Context, id string) (round, error) {
			return send(ctx, s.Peers.Members, fanout.Missing{Node: id}, fanout.Node)
		},
		Region: func(ctx context.Context, name string) (round, error) {
			return send(ctx, s.Peers.Regions, fanout.Missing{Region: name}, fanout.Region)
		},
	})
	for _, part := range append(result.All(), round{Missed: s.missesOf(result)}) {
		sum.add(part)
	}
	return sum, nil
}

// send has a member or a region run a round.
func (r *round) send(ctx context.Context, peers exchange.Peers, to string) (round, error) {
	if r.Erases { // a user with many jobs takes longer than the timeout of an ordinary request
		ctx = liveness.WithKind(ctx, liveness.Patient)
	}
	got, err := exchange.Send(ctx, peers, to, Path, *r)
	if errors.Is(err, errors.ErrUnsupported) {
		err = errOlderRelease
	}
	return got, err
}

// missesOf describes the nodes and regions that may hold something of a user, and have not responded.
func (s *Service) missesOf(result fanout.Result[round]) (misses []miss) {
	missing := result.Missing
	for _, id := range s.Absent() {
		missing = append(missing, fanout.Missing{Node: id, Err: fanout.ErrAway})
	}
	for _, m := range missing {
		silentRegion := m.Region != "" && !errors.Is(m.Err, errOlderRelease)
		misses = append(misses, miss{s.Region, client.SkippedNode{
			NodeID: m.String(), Error: m.Err.Error(), Away: silentRegion || errors.Is(m.Err, fanout.ErrAway),
		}})
	}
	return misses
}

// serveHere runs a round at this node.
func (s *Service) serveHere(ctx context.Context, q round) (got round) {
	user := User{ID: string(q.User), Host: q.Host}
	var err error
	switch {
	case q.Erases:
		restoring := s.Restoring()
		got.Removed, err = s.eraseHere(context.WithoutCancel(ctx), user, s.coveredBy(q))
		if restoring {
			err = errors.New("it has yet to restore its jobs from their copies")
		}
	case user.Host == "":
		ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
		defer cancel()
		got.Sites, err = s.Local.Sessions.sitesOf(ctx, user.ID)
	}
	if err != nil {
		got.Failed = s.failure(err)
	}
	return got
}

// coveredBy returns what a pass removes. It spares later jobs, because a pass may go on long after its client has given
// up. It spares nothing else, because her earlier jobs may have written that.
func (s *Service) coveredBy(q round) Covers {
	const margin = time.Second // for the differences between clocks that are too small to measure
	cutoff := s.Operations.CutoffAt(time.UnixMilli(q.Began), margin)
	return func(id job.ID, createdAt int64) bool { return id.IsZero() || cutoff.CoversJob(id, createdAt) }
}

var errDiskStuck = errors.New("its disk takes no writes, because it is full or has failed")

// eraseHere makes a pass at this node. A cancellation waits until the disk takes its write, so eraseHere returns
// without the pass once that seems stuck.
func (s *Service) eraseHere(ctx context.Context, user User, covers Covers) (Removed, error) {
	var removed Removed
	var err error
	done := chans.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, passTimeout)
		defer cancel()
		removed, err = s.Local.Erase(ctx, user, covers)
	})
	for {
		select {
		case <-done:
			return removed, err
		case <-time.After(stuckCheckInterval):
		}
		syncing, cancel := context.WithTimeout(ctx, stuckTimeout)
		stuck := s.Local.Jobs.Sync(syncing) != nil
		cancel()
		if stuck {
			return Removed{}, errDiskStuck
		}
	}
}

func (s *Service) failure(err error) []miss {
	text := err.Error()
	if f, ok := errors.AsType[*fault.Error](err); ok {
		text = f.Detail
	}
	return []miss{{s.Region, client.SkippedNode{NodeID: s.NodeID, Error: strings.ToValidUTF8(text, "?")}}}
}
