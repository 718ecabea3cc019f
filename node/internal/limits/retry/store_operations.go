package retry

import (
	"context"
	"math/rand/v2"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Config configures a Retrier.
type Config struct {
	// Limit caps the delay between two tries. Jitter adds up to 10 %.
	Limit time.Duration
	// Final reports whether an error is permanent, so that trying again is pointless.
	Final func(error) bool
	// Alarm is the rate-limited log that receives every failure. It may be nil.
	Alarm *ratelog.Alarm
}

// Retrier repeats store operations until they succeed. It is safe for concurrent use.
type Retrier struct{ Config }

// New returns a Retrier.
func New(c Config) *Retrier { return &Retrier{c} }

// Do calls do until it succeeds, its error is permanent or ctx ends, and returns do's last error. step and id label the log
// lines. Do tries once even if ctx has already ended, so that a stopping node still records its outcomes.
func (r *Retrier) Do(ctx context.Context, step string, id job.ID, do func() error) error {
	for failures := 0; ; failures++ {
		err := do()
		if err == nil || r.Final(err) {
			return err
		}
		if r.Alarm != nil {
			r.Alarm.Raise(ctx, err, "step", step, "job_id", id.String())
		}
		if !ctxtime.Sleep(ctx, pace.Backoff(failures, r.Limit, rand.Float64())) {
			return err
		}
	}
}
