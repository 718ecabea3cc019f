// Package alarm is a rate-limited error log. It writes at most one line a second for each kind of failure, so that a persistent
// failure such as a full disk does not flood the log. It sends no alerts and sets no timers: package agenda schedules work, and the
// alert rules are in deploy/grafana.
package alarm

import (
	"context"
	"log/slog"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ratelog"
)

// Interval is the minimum time between two lines of one Alarm.
const Interval = time.Second

// Alarm is a rate-limited logger for one kind of failure. It is safe for concurrent use.
type Alarm struct {
	log     *slog.Logger
	message string
	limiter ratelog.Limiter
}

// New returns an Alarm that logs with the given message.
func New(log *slog.Logger, message string) *Alarm { return &Alarm{log: log, message: message} }

// Raise logs err at Error level with the key-value pairs in attrs, unless the Alarm has logged within the last Interval. The
// attribute more_before is the number of failures suppressed since the previous line.
func (a *Alarm) Raise(ctx context.Context, err error, attrs ...any) {
	suppressed, ok := a.limiter.Allow(Interval)
	if !ok {
		return
	}
	attrs = append(attrs, "error", err, "more_before", suppressed)
	a.log.ErrorContext(ctx, a.message, attrs...) //nolint:sloglint // the message is fixed when the Alarm is created
}
