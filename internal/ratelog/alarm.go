package ratelog

import (
	"context"
	"log/slog"
	"time"
)

// AlarmInterval is the minimum time between two lines of one Alarm.
const AlarmInterval = time.Second

// Alarm is a rate-limited logger for one kind of failure. It is safe for concurrent use.
type Alarm struct {
	log     *slog.Logger
	message string
	limiter Limiter
}

// NewAlarm returns an Alarm that logs with the given message.
func NewAlarm(log *slog.Logger, message string) *Alarm { return &Alarm{log: log, message: message} }

// Raise logs err at Error level with the key-value pairs in attrs, unless the Alarm has logged within the last AlarmInterval. The
// attribute more_before is the number of failures suppressed since the previous line.
func (a *Alarm) Raise(ctx context.Context, err error, attrs ...any) {
	suppressed, ok := a.limiter.Allow(AlarmInterval)
	if !ok {
		return
	}
	attrs = append(attrs, "error", err, "more_before", suppressed)
	a.log.ErrorContext(ctx, a.message, attrs...) //nolint:sloglint // the message is fixed when the Alarm is created
}
