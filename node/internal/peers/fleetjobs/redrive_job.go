package fleetjobs

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// RerunsPath starts the path at which a node asks whether a rerun has certain headers. Only its node can compare them,
// because no response shows a secret.
const RerunsPath = "/internal/reruns/"

// Rerun is the receipt of a redrive, or the response of the other node that has served it.
type Rerun struct {
	Receipt intake.Receipt
	Reply   *Reply // nil if Receipt is set
}

// LoadError is the rejection of a rerun by this node, with the backlog of its target.
type LoadError struct {
	error
	Load intake.Load
}

// Unwrap returns the fault.
func (e *LoadError) Unwrap() error { return e.error }

// RedriveJob runs a finished job again as a new job. It creates at most one, however many nodes have a copy of the job.
// A repeated request gets the first rerun as a duplicate.
func (s *Service) RedriveJob(ctx context.Context, from Origin, id job.ID, o RedriveOptions) (got Rerun, err error) {
	path := jobPath(id, "/redrive")
	switch {
	case o.Once && o.Again:
		path += "?once&again=true"
	case o.Once:
		path += "?once"
	case o.Again:
		path += "?again=true"
	}
	got.Reply, err = s.post(ctx, o.call(from, id, path), func() (err error) {
		if !o.Once && s.hasCopyToRedrive(ctx, id, o) {
			got.Receipt, err = s.redriveCopy(ctx, id, o)
		} else {
			got.Receipt, err = s.redriveHere(ctx, id, o)
		}
		return err
	})
	return got, err
}

func (s *Service) hasCopyToRedrive(ctx context.Context, id job.ID, o RedriveOptions) bool {
	snap, err := s.cfg.Jobs.Get(ctx, id)
	return err == nil && (o.Again || snap.State.RedrivenAs.IsZero())
}

// redriveCopy redrives this node's copy of a job, unless another copy has a later rerun. A request with Again then goes
// to that copy, because another region sends it to all of them.
func (s *Service) redriveCopy(ctx context.Context, id job.ID, o RedriveOptions) (intake.Receipt, error) {
	found, err := s.claimRedrive(ctx, id)
	if err != nil {
		return intake.Receipt{}, err
	}
	release := sync.OnceFunc(func() { s.redriveClaims.Delete(id) })
	defer release()
	snap, _ := s.cfg.Jobs.Get(ctx, id) // redriveHere reports an error
	latest := slices.Max(append(found.Reruns, ""))
	switch {
	case latest != "" && !o.Again:
		release()
		rerun, _ := job.ParseID(latest) // a node has formatted it
		return s.repeat(ctx, id, rerun, o)
	case latest > snap.State.RedrivenAs.String():
		return intake.Receipt{}, notFound()
	case found.Unknown != "" && !o.Again:
		return intake.Receipt{}, found.checkKnown()
	}
	return s.redriveHere(ctx, id, o)
}

// claimRedrive returns what the other copies of a job show. Unless it fails, the caller has the only claim to the job,
// and must delete it. Each node makes its claim before it asks the others, so two cannot both miss the other's.
func (s *Service) claimRedrive(ctx context.Context, id job.ID) (RedrivenJobs, error) {
	for pause := 50 * time.Millisecond; pause < 15*time.Second; pause *= 2 {
		_, taken := s.redriveClaims.LoadOrStore(id, nil)
		if !taken {
			found := s.Redriven(ctx, s.scopeOfCopies(), []job.ID{id})
			if found.Claims == 1 && ctx.Err() == nil {
				return found, nil
			}
			s.redriveClaims.Delete(id)
		}
		if !ctxtime.Sleep(ctx, rand.N(pause)) { //nolint:gosec // jitter
			break
		}
	}
	return RedrivenJobs{}, fault.New(fault.Unavailable, "another request is redriving job %s", id)
}

// redriveHere redrives a job of this node, without regard to its other copies.
func (s *Service) redriveHere(ctx context.Context, id job.ID, o RedriveOptions) (intake.Receipt, error) {
	unlock := s.cfg.Webhooks.Lock(ctx, id)
	snap, _ := s.cfg.Jobs.Get(ctx, id) // zero after an error
	if !o.Again && !snap.State.RedrivenAs.IsZero() {
		unlock()
		return s.repeat(ctx, id, snap.State.RedrivenAs, o)
	}
	got, err := s.submitRerun(ctx, id, o)
	unlock()
	switch {
	case err != nil:
		return intake.Receipt{}, &LoadError{err, got.Load}
	case got.Duplicate && (o.Once || o.ReplacesHeaders()):
		return s.repeat(ctx, id, got.ID, o)
	}
	return got, nil
}

func (s *Service) submitRerun(ctx context.Context, id job.ID, o RedriveOptions) (intake.Receipt, error) {
	if !o.ReplacesHeaders() && o.Confine == nil && !o.Again {
		return s.cfg.Intake.Redrive(ctx, id)
	}
	return s.cfg.Intake.RedriveEdited(ctx, id, o.Again, func(q *job.Request) error { return o.editRerun(id, q) })
}

// repeat serves the redrive of a job that has a rerun, which may be on any node. It returns the rerun's receipt.
func (s *Service) repeat(request context.Context, id, rerun job.ID, o RedriveOptions) (intake.Receipt, error) {
	if o.Once {
		return intake.Receipt{}, fault.New(fault.Conflict, "job %s has been redriven already", id)
	}
	ctx, cancel := context.WithCancel(context.Background()) // a peer's context would keep the lookups on this node
	defer cancel()
	defer context.AfterFunc(request, cancel)()
	head, err := s.Head(ctx, rerun)
	if err == nil && o.ReplacesHeaders() {
		_, err = s.CompareRerun(ctx, Origin{}, rerun, o)
	}
	const redriven = "job %s has been redriven as %s, %s; again=true runs it once more"
	switch {
	case is(err, fault.NotFound):
		return intake.Receipt{}, fault.New(fault.Conflict, redriven, id, rerun, "which has expired or was deleted")
	case is(err, fault.Conflict):
		return intake.Receipt{}, fault.New(fault.Conflict, redriven, id, rerun, "with other headers")
	case err != nil:
		return intake.Receipt{}, err
	}
	return intake.Receipt{ID: rerun, Status: head.Status, Duplicate: true, RedriveOf: id}, nil
}

// CompareRerun fails with a Conflict unless a job is a rerun that has the headers of o. The Reply is nil for a job of
// this node.
func (s *Service) CompareRerun(ctx context.Context, from Origin, id job.ID, o RedriveOptions) (*Reply, error) {
	return s.post(ctx, o.call(from, id, RerunsPath+id.String()+"/redrive"), func() error {
		snap, err := s.cfg.Jobs.Get(ctx, id)
		switch {
		case err != nil:
			return err
		case snap.Job.RedriveOf.IsZero() || !o.changes.AppliedTo(&snap.Job.Request):
			return fault.New(fault.Conflict, "job %s has other headers", id)
		}
		return nil
	})
}
