package intake

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// AcceptWeb admits a web request and reserves its queue position, but stores nothing. It calls record with the request's job. The caller
// must then enter the queue with the reservation. The errors are those of Submit, but a draining node still accepts it.
func (in *Intake) AcceptWeb(ctx context.Context, r *job.Request, record func(*job.Job)) (*queue.Place, Load, error) {
	if err := in.checkWeb(ctx, r); err != nil {
		return nil, Load{}, err
	}
	s := Submission{Request: r, Isolate: true}
	j, err := in.newJob(ctx, s)
	if err != nil {
		return nil, Load{}, err
	}
	place, load, err := in.reserve(s, j)
	if err != nil {
		if place != nil {
			place.Cancel()
		}
		return nil, load, err
	}
	record(j)
	in.countAccepted(j)
	return place, load, nil
}

func (in *Intake) checkWeb(ctx context.Context, r *job.Request) error {
	var err error
	if in.Check != nil {
		err = in.Check(ctx, r)
	}
	if err == nil && in.AdmitWeb != nil {
		err = in.AdmitWeb()
	}
	return err
}

// get returns a stored job, or else a web request.
func (in *Intake) get(ctx context.Context, id job.ID) (job.Snapshot, error) {
	s, err := in.Store.Get(ctx, id)
	if err != nil && in.FindWeb != nil {
		if web, found := in.FindWeb(id); found {
			return web, nil
		}
	}
	return s, err
}
