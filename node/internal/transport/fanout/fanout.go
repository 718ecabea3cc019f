// Package fanout sends an operator's request to a node, its region or the fleet, and reports whom it did not reach.
//
// A node asks the members of its own cluster, and one node of each other region. That node responds for its region by calling Ask
// with the scope Region, so a request also covers the nodes behind a region's load balancer.
package fanout

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

// Scope is how far a request reaches.
type Scope string

// The scopes. Region is the node's cluster, also if no regions are configured.
const (
	Node   Scope = "node"
	Region Scope = "region"
	Fleet  Scope = "fleet"
)

// ParseScope reads the parameter scope, and returns fallback for "". The value cluster is an earlier name of Region.
func ParseScope(text string, fallback Scope) (Scope, error) {
	switch scope := cmp.Or(Scope(text), fallback); scope {
	case "cluster":
		return Region, nil
	case Node, Region, Fleet, fallback:
		return scope, nil
	}
	return "", fault.New(fault.Invalid, "scope must be node, region, fleet or absent, got %.64q", text)
}

// regionMargin is added to a request's timeout for another region, so that one with a hung node still reports its other nodes.
const regionMargin = 1500 * time.Millisecond

// The errors of a Missing that was not asked.
var (
	ErrAway = errors.New("it is away, and may have jobs on its disk")
	ErrLost = errors.New("it is lost, and may have jobs on its disks")

	errUnknownMembers = errors.New("this node does not know its cluster yet; see aquifer fleet")
)

// UnknownMembers stands for the members of a cluster that the node has not joined. It is not a valid ID.
const UnknownMembers = "other members"

// Census knows the nodes that do not respond. With results, a node counts even if it has only finished jobs.
type Census interface {
	// Away returns the members, other than the listed ones, that may have jobs, or UnknownMembers.
	Away(ctx context.Context, listed []string, results bool) []string
	// Cleared reports whether a listed member has been taken over or forgotten.
	Cleared(id string) bool
	// Lost returns the regions that may have jobs, but have no address. An error means that the list of regions may be incomplete.
	Lost(results bool) ([]string, error)
	// Retired reports whether a region has stopped after its jobs have moved to another.
	Retired(region string) bool
}

// Peers reaches the other nodes. A nil *Peers is that of a node without any. It is safe for concurrent use.
type Peers struct {
	Members, Regions exchange.Peers
	Census           Census
}

// Request describes how to ask each party. Ask calls its functions concurrently.
type Request[R any] struct {
	Scope Scope
	// Timeout limits the wait for a member. Another region gets a little longer.
	Timeout time.Duration
	// Results is set if the request is about finished jobs.
	Results bool

	// Self serves the request at this node. It may be nil.
	Self func(ctx context.Context) (R, error)
	// Member is nil if Self serves the request for its whole region.
	Member func(ctx context.Context, id string) (R, error)
	// Region is needed for the scope Fleet. Its response should list the members that the region has not reached.
	Region func(ctx context.Context, name string) (R, error)
}

// Result holds the responses to a Request.
type Result[R any] struct {
	Self             R
	Members, Regions map[string]R
	// Missing lists the members and regions in the scope that have not served the request, ordered by String.
	Missing []Missing
	// Retired has the sorted names of the silent regions that were drained or taken over. They are not missing.
	Retired []string
}

// All returns the responses of this node, the members and the regions, in that order.
func (r Result[R]) All() []R {
	all := []R{r.Self}
	for _, responses := range []map[string]R{r.Members, r.Regions} {
		for _, name := range slices.Sorted(maps.Keys(responses)) {
			all = append(all, responses[name])
		}
	}
	return all
}

// Missing is a member or a region that has not served a request. One of Node and Region is set, unless discovery has failed.
type Missing struct {
	Node, Region string
	Err          error
}

// String returns the node's ID, or the word "region" and the region's name.
func (m Missing) String() string {
	if m.Region != "" {
		return "region " + m.Region
	}
	return cmp.Or(m.Node, "other regions")
}

// Names returns the String of each. The result is never nil.
func Names(missing []Missing) []string {
	names := []string{}
	for _, m := range missing {
		names = append(names, m.String())
	}
	return names
}

// Ask sends a request to all parties in its scope in parallel. The error is that of Self. The failure of any other party only makes
// it Missing, because one dead node must not keep an operator from commanding the others.
func Ask[R any](ctx context.Context, p *Peers, q Request[R]) (result Result[R], err error) {
	var asking sync.WaitGroup
	var members, regions []Missing
	if p != nil && q.Scope != Node && q.Member != nil {
		asking.Go(func() { result.Members, members = askMembers(ctx, p, q) })
	}
	if p != nil && q.Scope == Fleet {
		active := p.OtherRegions() // one that retires meanwhile may give its jobs to a node that has already responded
		asking.Go(func() { result.Regions, regions, result.Retired = askRegions(ctx, p, q, active) })
	}
	if q.Self != nil {
		result.Self, err = q.Self(ctx)
	}
	asking.Wait()
	result.Missing = append(members, regions...)
	slices.SortFunc(result.Missing, func(a, b Missing) int { return cmp.Compare(a.String(), b.String()) })
	return result, err
}

func askMembers[R any](ctx context.Context, p *Peers, q Request[R]) (_ map[string]R, missing []Missing) {
	// The census is read first. A member that is cleared meanwhile may have handed its jobs to one that has already responded.
	listed := p.Members.PeerIDs()
	for _, id := range p.Census.Away(ctx, listed, q.Results) {
		why := ErrAway
		if id == UnknownMembers {
			why = errUnknownMembers
		}
		missing = append(missing, Missing{Node: id, Err: why})
	}
	cleared := slices.DeleteFunc(slices.Clone(listed), func(id string) bool { return !p.Census.Cleared(id) })
	responses, failures := askEach(ctx, listed, q.Timeout, q.Member)
	for id, err := range failures {
		if !slices.Contains(cleared, id) {
			missing = append(missing, Missing{Node: id, Err: err})
		}
	}
	return responses, missing
}

func askRegions[R any](
	ctx context.Context, p *Peers, q Request[R], active []string,
) (_ map[string]R, missing []Missing, retired []string) {
	listed := p.Regions.PeerIDs()
	lost, err := p.Census.Lost(q.Results)
	if err != nil {
		missing = append(missing, Missing{Err: err})
	}
	responses, failures := askEach(ctx, listed, q.Timeout+regionMargin, q.Region)
	for _, name := range lost {
		if !slices.Contains(listed, name) {
			failures[name] = ErrLost
		}
	}
	for name, err := range failures {
		if p.Census.Retired(name) && !slices.Contains(active, name) {
			retired = append(retired, name)
		} else {
			missing = append(missing, Missing{Region: name, Err: err})
		}
	}
	slices.Sort(retired)
	return responses, missing, retired
}

func askEach[R any](
	ctx context.Context, ids []string, timeout time.Duration, ask func(context.Context, string) (R, error),
) (responses map[string]R, failures map[string]error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	errs := make([]error, len(ids))
	responses, failed := exchange.AskAll(exchange.List{IDs: ids}, func(id string) (R, error) {
		response, err := ask(ctx, id)
		errs[slices.Index(ids, id)] = err
		return response, err
	})
	failures = make(map[string]error)
	for _, id := range failed {
		failures[id] = errs[slices.Index(ids, id)]
	}
	return responses, failures
}

// OtherRegions returns the sorted names of the regions that only the scope Fleet reaches, including the lost ones.
func (p *Peers) OtherRegions() []string {
	if p == nil {
		return nil
	}
	lost, _ := p.Census.Lost(false) // Ask reports a failed discovery
	names := slices.DeleteFunc(append(p.Regions.PeerIDs(), lost...), p.Census.Retired)
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// LeftOut returns the other members and regions that a scope does not cover, in the form of Missing.String.
func (p *Peers) LeftOut(scope Scope) (names []string) {
	if p == nil || scope == Fleet {
		return nil
	}
	if scope != Region {
		names = slices.Sorted(slices.Values(p.Members.PeerIDs()))
	}
	for _, region := range p.OtherRegions() {
		names = append(names, Missing{Region: region}.String())
	}
	return names
}
