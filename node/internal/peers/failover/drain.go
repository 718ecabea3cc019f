package failover

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/handoff"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// spreadTime is how long a drain waits after its destination has changed, so that all nodes know and agree.
	spreadTime = 2 * time.Second
	// idlePause is the pause after a pass that has moved nothing, as a multiple of its duration.
	idlePause = 4
	// progressInterval is how often a long pass reports what is left.
	progressInterval = time.Second
)

// Drained reports whether an operator has drained this region.
func (s *Service) Drained() bool { return s.Records.of(s.Region).Drained }

// DrainedTo returns the region that takes the work of this drained one, or "".
func (s *Service) DrainedTo() string {
	if r := s.Records.of(s.Region); r.Drained {
		return r.To
	}
	return ""
}

// CheckDrained returns a fault while the region is drained.
func (s *Service) CheckDrained() error {
	if s.Drained() {
		return fault.New(fault.Unavailable, "region %s is drained", s.Region)
	}
	return nil
}

// RegionFor returns the region that takes a new job of this drained one, or "" if the job cannot be passed on.
func (s *Service) RegionFor(ctx context.Context, q *job.Request) string {
	r := s.Records.of(s.Region)
	if !r.Drained || !slices.Contains(s.nearest(), r.To) || s.drainObstacle(ctx, r, needsOf(q), q.Target()) != "" {
		return ""
	}
	if found, err := s.findInRegion(ctx, keyQuery{Key: q.Key(), Hashes: q.Hashes()}); found != nil || err != nil {
		return ""
	}
	return r.To
}

// PausesBatches reports whether the batches of a route must submit no more lines, because they are about to move.
func (s *Service) PausesBatches(ctx context.Context, route string) bool {
	r := s.Records.of(s.Region)
	return r.Drained && r.To != "" && s.obstacle(ctx, needs{route: route}, r.To, public) == ""
}

func (s *Service) drainObstacle(ctx context.Context, r record, n needs, target string) string {
	if host := (job.Lane{Target: target}).Host(); s.Paused(host) {
		return fmt.Sprintf("%s is paused in %s. Resume it, or cancel its jobs", host, s.Region)
	}
	return s.obstacle(ctx, n, r.To, scopeOfCommand(r.All))
}

// drain is a node's work for one command and one destination.
type drain struct {
	*Service
	record
	since    time.Time
	finished *membership.FinishedJobs // tracks the copies at the destination
}

// drainLoop empties the node for as long as its region is drained. It also stores the origins, because both may wait
// for the disk.
func (s *Service) drainLoop(ctx context.Context) {
	var d drain
	defer s.setHandingOff(false)
	for range ctxtime.Rounds(ctx, tick) {
		s.logFailure(ctx, s.Records.origins.save(ctx, s.Records.store))
		s.chooseDestination(ctx)
		if r := s.Records.of(s.Region); r.CommandAt != d.CommandAt || r.To != d.To {
			d = drain{Service: s, record: r, since: time.Now(), finished: &membership.FinishedJobs{Store: s.Store}}
			s.setHandingOff(r.Drained && r.To != "")
		}
		if !d.record.Drained || time.Since(d.since) < spreadTime {
			continue
		}
		began := time.Now()
		own, moved := d.pass(ctx)
		if ctx.Err() != nil {
			return
		}
		s.locked(func() { s.own = own })
		total := s.regionProgress()
		s.Records.update(s.Region, func(r *record) {
			if r.CommandAt == total.CommandAt && r.Drained {
				r.Done = total.done()
			}
		})
		if moved == 0 {
			ctxtime.Sleep(ctx, min(idlePause*time.Since(began), repeatInterval))
		}
	}
}

// chooseDestination picks the nearest region that takes jobs. It keeps the present one through a short outage.
func (s *Service) chooseDestination(ctx context.Context) {
	r := s.Records.of(s.Region)
	if !r.Drained || r.To != "" && !s.Records.of(r.To).vacated() && s.silence()[r.To] < repeatInterval {
		return
	}
	s.exchange(ctx)
	for _, region := range s.nearest() {
		if len(s.destinationIn(region).members) > 0 {
			s.Records.update(s.Region, func(r *record) { r.To = region })
			return
		}
	}
}

// pass hands off the waiting work and then copies the results. It returns what is left, and how much has moved.
func (d *drain) pass(ctx context.Context) (p progress, moved int) {
	p = progress{CommandAt: d.CommandAt, Waiting: make(obstacles)}
	to, before := d.destinationIn(d.To), d.regionProgress()
	reportedAt := time.Now()
	report := d.move(ctx, func(h store.Handed) (handoff.Peer, bool) {
		if d.Records.of(d.Region).CommandAt != d.CommandAt || len(to.members) == 0 || d.endsHere(h) {
			return handoff.Peer{}, false
		}
		if why := d.drainObstacle(ctx, d.record, needsOfWork(h), h.Place().Lane.Target); why != "" {
			p.Waiting.add(why, 1)
			return handoff.Peer{}, false
		}
		if isRunningBatch(h) && !before.batchesMayMove() {
			return handoff.Peer{}, false
		}
		if time.Since(reportedAt) > progressInterval {
			own := progress{CommandAt: d.CommandAt, Starting: 1, Left: d.Backlog()}
			d.locked(func() { d.own = own })
			reportedAt = time.Now()
		}
		return d.peerFor(to, h.Job, nil)
	})
	d.setHandingOff(len(to.members) > 0 && (report.Handed > 0 || report.Left+report.Doubt == 0))
	// A job that ends in between counts twice. In the other order it would be missed.
	err := d.countLeft(ctx, &p)
	copied, copyErr := d.copyResults(ctx, to, &p)
	switch err = errors.Join(err, copyErr); {
	case err != nil:
		p.Problems = []string{fmt.Sprintf("node %s cannot read its store: %v", d.NodeID, err)}
	case len(to.members) == 0 && p.Left+p.Results > 0:
		p.Problems = []string{cmp.Or(d.To, "each other region") + " is down, drained or not ready"}
	case report.Left > 0 && report.Handed == 0:
		p.Problems = []string{d.To + " accepts no more jobs. Check the disks and the memory of its nodes"}
	case p.Left == 0 && d.hasOldCopies(ctx):
		p.Problems = []string{"node " + d.NodeID + " has yet to delete its copies in Valkey, from which jobs could run again. Check that it reaches Valkey"}
	case p.Results > 0:
		p.Problems = []string{fmt.Sprintf("%s has not stored the results of node %s, whose log says why", d.To, d.NodeID)}
	}
	d.countTranscripts(&p)
	return p, report.Handed + copied
}

// countTranscripts adds the WebSocket transcripts that package sessions has yet to move.
func (d *drain) countTranscripts(p *progress) {
	if d.Transcripts == nil {
		return
	}
	left, refused := d.Transcripts()
	if p.Left += max(left, 0); left < 0 {
		p.Starting++
	} else if refused {
		p.Problems = append(p.Problems, d.To+" accepts no WebSocket transcripts. Check that it keeps them in Pebble, and has disk space")
	}
}

// hasOldCopies reports whether Valkey may still have unfinished copies of the jobs that have left this node.
func (d *drain) hasOldCopies(ctx context.Context) bool {
	return d.Copies != nil && !d.Records.Retired(d.Region) && d.Copies.MayHoldWork(ctx)
}

// endsHere reports whether work must finish on this node, because its client waits here.
func (s *Service) endsHere(h store.Handed) bool {
	j := h.Job
	return h.Line() == job.Calls && (j.EndsWithClient() || j.Tentative(h.State) || j.Relayed() && s.HasClient(j.ID))
}

func (d *drain) countLeft(ctx context.Context, p *progress) error {
	count := func(j *job.Job) {
		if p.Left++; j.Request.BatchLine != nil && d.PausesBatches(ctx, j.Request.Route) {
			p.BatchLines++
		}
	}
	if held := d.HeldJobs(); held > 0 {
		p.Left += held
		p.Waiting.add("node "+d.NodeID+" holds them for the former node of its volume. See docs/operate/upgrade.md#move-or-clone-a-volume", held)
	}
	if d.hasValkey() {
		p.Left += d.Copies.Status().JobsToAdopt
	}
	for offer, err := range d.Store.Offers(ctx) {
		if err != nil {
			return err
		}
		count(offer.Job)
	}
	for id, err := range d.Store.Left(ctx) {
		if err != nil {
			return err
		}
		if s, err := d.Store.Get(ctx, id); err == nil {
			count(s.Job)
		} else if !store.MovedOn(err) {
			return err
		}
	}
	return nil
}

// copyResults copies the finished jobs that no earlier pass has, and returns their number.
func (d *drain) copyResults(ctx context.Context, to destination, p *progress) (copied int, err error) {
	if _, ok := d.Store.(membership.FinishedJobStore); !ok {
		return 0, nil
	}
	giver, err := d.newGiver()
	if err != nil {
		return 0, err
	}
	giver.Recipient = func(_ context.Context, j *job.Job, tried []string) (handoff.Peer, bool) {
		return d.peerFor(to, j, tried)
	}
	giver.Finished = d.finished.Next
	giver.Copied = d.finished.Confirm
	if len(to.members) > 0 {
		copied = giver.CopyFinished(ctx)
	}
	p.Results, _, err = d.finished.Left(ctx)
	return copied, err
}
