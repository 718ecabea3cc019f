package failover

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/redirect"
)

const (
	takeoverPath    = "/internal/regions/takeover"
	drainCommand    = "aquifer regions drain "
	takeoverCommand = "aquifer cluster takeover --region "
)

// The errors of this file's exported methods are faults.

// Drain drains a region, unless it is drained already, and returns the progress.
func (s *Service) Drain(ctx context.Context, region string, all bool) (client.RegionMove, error) {
	s.exchange(ctx)
	if r := s.Records.of(region); !r.Drained || all && !r.All {
		if err := s.checkDrainable(region); err != nil {
			return client.RegionMove{}, err
		}
		s.command(ctx, region, func(r *record) {
			if !r.Drained {
				r.To = ""
			}
			r.Drained, r.All = true, all
		})
	}
	return s.drainProgress(region), nil
}

// DrainProgress returns the progress of a drain.
func (s *Service) DrainProgress(ctx context.Context, region string) (client.RegionMove, error) {
	if s.exchange(ctx); !s.Records.of(region).Drained {
		return client.RegionMove{}, fault.New(fault.Conflict, "region %q is not drained", region)
	}
	return s.drainProgress(region), nil
}

func (s *Service) drainProgress(region string) client.RegionMove {
	r := s.Records.of(region)
	move := client.RegionMove{Region: region, To: r.To, Done: r.Done}
	for _, st := range append([]status{s.status()}, s.recent()...) {
		if p := st.Total; st.From.Region == region {
			move.Done = r.Done && p.CommandAt == r.CommandAt && p.done()
			move.Left, move.Obstacles = p.Left, p.sentences(region)
			move.Blocked = p.Starting == 0 && len(move.Obstacles) > 0 && (len(p.Problems) > 0 || p.Left <= p.Waiting.total())
			return move
		}
	}
	if !r.Done {
		move.Blocked, move.Obstacles = true, []string{"region " + region + " does not respond"}
	}
	return move
}

func (s *Service) checkDrainable(region string) error {
	statuses := append(s.recent(), s.status())
	switch err := s.checkListed(region); {
	case err != nil:
		return err
	case !slices.ContainsFunc(statuses, func(st status) bool { return st.From.Region == region }):
		return fault.New(fault.Conflict, "region %s does not respond; if it is lost, run `%s%[1]s`", region, takeoverCommand)
	case !slices.ContainsFunc(statuses, func(st status) bool { return st.From.Region != region && len(st.Members) > 0 }):
		return fault.New(fault.Conflict, "no region could take the jobs of %s: the others are down or drained", region)
	}
	return nil
}

func (s *Service) checkListed(region string) error {
	known := append(slices.Collect(maps.Keys(s.silence())), s.Region)
	if _, recorded := s.Records.all()[region]; recorded || slices.Contains(known, region) {
		return nil
	}
	slices.Sort(known)
	return fault.New(fault.Invalid, "region must be one of %s, got %.80q", strings.Join(known, ", "), region)
}

// command applies an operator's change to a record, and passes it on.
func (s *Service) command(ctx context.Context, region string, edit func(*record)) {
	s.Records.update(region, func(r *record) {
		edit(r)
		r.CommandAt, r.Done = max(s.Records.table.Now().UnixMilli(), r.CommandAt+1), false
	})
	s.Logger.Info("an operator has changed a region", "region", region, "drained", s.Records.of(region).Drained)
	s.exchange(ctx)
	s.logFailure(ctx, s.Records.table.Save(ctx)) // the other nodes have it too
}

// Resume ends the drain of a region. Its jobs stay where they have gone.
func (s *Service) Resume(ctx context.Context, region string) (client.RegionMove, error) {
	if s.exchange(ctx); s.Records.of(region).Drained {
		s.command(ctx, region, func(r *record) { r.Drained, r.All = false, false })
	}
	return client.RegionMove{Region: region, Done: true}, s.checkListed(region)
}

// TakeOverRegion moves the jobs of a dead region to this one.
func (s *Service) TakeOverRegion(ctx context.Context, region string, all bool) (client.RegionMove, error) {
	if s.Copies == nil {
		return client.RegionMove{}, fault.New(fault.NotFound, "a takeover of a region needs AQUIFER_REPLICATION=valkey, because the copies on its members are lost with it")
	}
	if err := redirect.CheckName(region); err != nil {
		return client.RegionMove{}, fault.New(fault.Invalid, "%v", err)
	}
	return s.takeOverNow(ctx, region, "", all)
}

// TakeOverNode moves the jobs of a dead node of another region: to its peers if it has any left, and otherwise to this region.
func (s *Service) TakeOverNode(ctx context.Context, node string, all bool) (client.RegionMove, error) {
	if s.Copies == nil {
		return s.takeOverAtHolder(ctx, node, all)
	}
	for _, region := range slices.Sorted(maps.Keys(s.silence())) {
		switch nodes, err := s.nodesWithCopies(ctx, region, node); {
		case err != nil:
			return client.RegionMove{}, err
		case len(nodes) == 0:
			continue
		}
		got, err := call[takeoverResult](ctx, s.regions(), region, takeoverPath, node)
		switch {
		case err != nil:
			return s.takeOverNow(ctx, region, node, all)
		case got.Error != "":
			return client.RegionMove{}, fault.New(got.Kind, "%s", got.Error)
		}
		return client.RegionMove{Region: region, To: region, Jobs: got.Jobs, Done: true, Uncopied: s.uncopied(region, node)}, nil
	}
	return client.RegionMove{}, fault.New(fault.NotFound, "valkey has no copies of node %q", node)
}

// takeOverAtHolder has a node's own region take it over, because only that has its copies.
func (s *Service) takeOverAtHolder(ctx context.Context, node string, all bool) (client.RegionMove, error) {
	e, _ := s.Census.Find(node)
	switch {
	case e.Region == s.Region || !e.AtHolder:
		return client.RegionMove{}, fault.New(fault.NotFound, "no member has copies of node %q", node)
	case all:
		return client.RegionMove{}, fault.New(fault.Invalid,
			"all runs the jobs for loopback addresses at the holder of node %q, so send it to a node of region %s", node, e.Region)
	}
	got, err := call[takeoverResult](ctx, s.regions(), e.Region, takeoverPath, node)
	switch {
	case err != nil:
		return client.RegionMove{}, fault.Wrap(fault.Unavailable, err, "region "+e.Region+" has the copies, and has not responded")
	case got.Error != "":
		return client.RegionMove{}, fault.New(got.Kind, "%s", got.Error)
	}
	return client.RegionMove{Region: e.Region, To: e.Region, Jobs: got.Jobs, Done: true, Uncopied: s.uncopied(e.Region, node)}, nil
}

// takeoverResult is the response at takeoverPath.
type takeoverResult struct {
	Jobs  int
	Kind  fault.Kind
	Error string
}

func (s *Service) serveTakeover(ctx context.Context, node string) (result takeoverResult, err error) {
	if s.Group == nil {
		return result, errors.ErrUnsupported
	}
	result.Jobs, err = s.Group.TakeOver(ctx, node, false)
	if f, ok := errors.AsType[*fault.Error](err); ok {
		return takeoverResult{Kind: f.Kind, Error: f.Detail}, nil
	}
	return result, err
}

// nodesWithCopies returns the nodes of a region's group, or the one with an ID unless that is empty.
func (s *Service) nodesWithCopies(ctx context.Context, region, id string) ([]replication.Member, error) {
	nodes, err := s.Copies.Region(region).Members(ctx)
	if err != nil {
		return nil, fault.Wrap(fault.Unavailable, err, "valkey is unavailable")
	}
	return slices.DeleteFunc(nodes, func(n replication.Member) bool { return id != "" && n.ID != id }), nil
}

// takeOverNow takes the jobs of a region's node, or of all its nodes if id is empty.
func (s *Service) takeOverNow(ctx context.Context, region, id string, all bool) (client.RegionMove, error) {
	nodes, err := s.deadNodes(ctx, region, id)
	if err != nil {
		return client.RegionMove{}, err
	}
	if r := s.Records.of(region); len(nodes) == 0 && r.vacated() && !r.interrupted(s.Region) {
		return client.RegionMove{Region: region, To: r.To, Done: true, Uncopied: s.uncopied(region, id)}, nil
	} else if len(nodes) == 0 && !r.vacated() {
		return client.RegionMove{}, cmp.Or[error](s.checkListed(region), fault.New(fault.NotFound, "valkey has no copies of region %q", region))
	}
	t := s.newTakeover(region, func(replication.Member) scope { return scopeOfCommand(all) })
	if err = t.run(ctx, nodes, 0); err != nil && !fault.Is(err, fault.Conflict) {
		err = fault.Wrap(fault.Unavailable, err, "the takeover did not finish; repeat the command")
	}
	left := t.waiting.total()
	return client.RegionMove{
		Region: region, To: s.Region, Jobs: t.moved, Left: left, Done: left == 0, Blocked: left > 0,
		Obstacles: t.waiting.sentences(takeoverCommand + region), Uncopied: s.uncopied(region, id),
	}, err
}

// uncopied counts the jobs without a copy that a region's node has last reported, or all its nodes if id is empty.
func (s *Service) uncopied(region, id string) (n int) {
	for _, e := range s.Census.Entries() {
		if e.Region == region && (id == "" || e.ID == id) {
			n += e.Uncopied
		}
	}
	return n
}

// deadNodes is holders for a region that is gone. It waits for a few renewals to see that.
func (s *Service) deadNodes(ctx context.Context, region, id string) ([]replication.Member, error) {
	if err := s.Ready(); err != nil {
		return nil, fault.New(fault.Unavailable, "this node takes no jobs, so send the command to another: %v", err)
	}
	running := func(n replication.Member) bool { return n.Lapsed < s.Copies.StaleAfter() }
	nodes, err := s.nodesWithCopies(ctx, region, "")
	if slices.ContainsFunc(nodes, running) && ctxtime.Sleep(ctx, s.Copies.StaleAfter()) {
		nodes, err = s.nodesWithCopies(ctx, region, "")
	}
	if err != nil {
		return nil, err
	}
	if region == s.Region || slices.ContainsFunc(nodes, running) || len(s.Router.Responding()[region]) > 0 {
		return nil, fault.New(fault.Conflict, "region %s is running; stop it before you take over its jobs, or run `%s%[1]s`", region, drainCommand)
	}
	return slices.DeleteFunc(nodes, func(n replication.Member) bool { return id != "" && n.ID != id }), nil
}
