package batches

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// stalledAfter is how long no line must have finished before a batch says why.
const stalledAfter = 2 * time.Second

// describe notes in the progress what delays the batch. The oldest open line stands for all.
func (d *driver) describe(ctx context.Context) {
	d.Limit, d.RPS, d.Waiting = "", 0, ""
	if d.absent {
		d.Waiting = "some lines are on a node that has stopped"
	}
	if d.problem != nil {
		d.logProblem(ctx, d.problem)
		d.Waiting = "the node cannot continue the batch now"
		if e, ok := errors.AsType[*fault.Error](d.problem); ok {
			d.Waiting = cmp.Or(e.Detail, d.Waiting)
		}
	}
	if len(d.Open) == 0 {
		return
	}
	oldest, err := d.service.Records.byKey(ctx, d.lineKey(d.Open[0].From))
	if err != nil {
		return
	}
	q := &oldest.Job.Request
	forecast := d.service.Forecast(q.Target())
	limit := forecast.Bottleneck
	if q.Call != nil {
		limit = cmp.Or(forecast.Keys[q.LimitKey(q.Call.Resource)], limit)
	}
	d.Limit, d.RPS, d.DrainMS = limit.Limit, limit.RPS, limit.Drain.Round(time.Second).Milliseconds()
	if reason, exhausted := d.service.Routes.UserLimit(oldest.Job); reason.LimitsUser() {
		d.Limit, d.RPS, d.DrainMS = reason.String(), 0, 0
		if e, ok := errors.AsType[*fault.Error](exhausted); ok {
			d.Waiting = cmp.Or(d.Waiting, e.Detail)
			return
		}
	}
	attempts := oldest.State.Attempts
	if len(attempts) == 0 || d.problem != nil || time.Since(d.countedAt) < stalledAfter {
		return
	}
	switch last := attempts[len(attempts)-1]; {
	case last.Error == "":
		d.Waiting = fmt.Sprintf("the target responds with %d", last.Status)
	case !last.MaybeExecuted:
		d.Waiting = batchwire.Unreachable + ": " + string(last.Error)
	}
}

// withLackOfSpace returns a job as it is, unless it is the header of a batch that waits for space. Its progress then says so. A
// driver cannot save that reason on a full disk.
func (s *Service) withLackOfSpace(record job.Snapshot) job.Snapshot {
	if record.Job == nil || record.Job.Request.UserID != headersUser || record.State.Phase().Ended() {
		return record
	}
	o, err := decodeObject(record)
	if err != nil || o.CancellingAt != 0 {
		return record
	}
	if e, ok := errors.AsType[*fault.Error](s.usage.Check(s.Space(), o.Owner.User, 0)); ok {
		o.Waiting = batchwire.NoSpace + ": " + e.Detail
		record.State.Progress = encode(&o.progress)
	}
	return record
}
