package worker

import (
	"context"
	"log/slog"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Each step of a job is logged at debug level. A failed attempt is logged by its error class, because the error text may
// contain data from the target. Each function checks the level first, because building the attributes allocates.

func (w *Worker) logBegun(ctx context.Context, run *jobRun) {
	if w.Logger.Enabled(ctx, slog.LevelDebug) {
		w.Logger.LogAttrs(ctx, slog.LevelDebug, "attempt begun", append(jobAttrs(run.Job), slog.Int("attempt", run.State.Tried))...)
	}
}

func (w *Worker) logEnded(ctx context.Context, j *job.Job, a *job.Attempt) {
	if w.Logger.Enabled(ctx, slog.LevelDebug) {
		w.Logger.LogAttrs(ctx, slog.LevelDebug, "attempt ended", append(jobAttrs(j), slog.Int("attempt", a.Number),
			slog.Int("status", a.Status), slog.String("reason", string(a.Error)), slog.Int64("duration_ms", a.DurationMS))...)
	}
}

func (w *Worker) logRetry(ctx context.Context, j *job.Job, a *job.Attempt) {
	if w.Logger.Enabled(ctx, slog.LevelDebug) {
		w.Logger.LogAttrs(ctx, slog.LevelDebug, "retry scheduled", append(jobAttrs(j), slog.Int("attempt", a.Number+1),
			slog.Int64("retry_wait_ms", a.RetryWaitMS))...)
	}
}

func (e *Ending) logEnded(ctx context.Context, f Final, next job.State) {
	if !e.Logger.Enabled(ctx, slog.LevelDebug) {
		return
	}
	reason := f.End.Reason // without a last attempt, the reason contains no text from the target
	if f.End.Last != nil {
		reason = string(f.End.Last.Error)
	}
	e.Logger.LogAttrs(ctx, slog.LevelDebug, "job ended", append(jobAttrs(f.Job), slog.String("outcome", string(next.Phase())),
		slog.Int("attempt", next.Tried), slog.Int("status", next.ResponseStatus()), slog.String("reason", reason))...)
}

// jobAttrs returns the log attributes that identify a job.
func jobAttrs(j *job.Job) []slog.Attr {
	return []slog.Attr{slog.String("job_id", j.ID.String()), slog.String("target", j.Lane().Host())}
}
