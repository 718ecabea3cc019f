package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"
)

const (
	// cleanupTime is the end of the shutdown timeout that is reserved for the phases after the wait for work. A timeout
	// shorter than twice this reserves half.
	cleanupTime = 5 * time.Second
	// MaxPhaseTime limits each of those phases, even if more time is left.
	MaxPhaseTime = 3 * time.Second
)

// deadlines holds the end of each phase of a shutdown, in order.
type deadlines struct {
	work     time.Time // work finishes or is handed off
	abort    time.Time // aborted attempts are recorded, and clients finish reading their responses
	servers  time.Time // the servers close their remaining connections
	features time.Time // features flush and deregister
	late     time.Time // attempts that a stalled disk has delayed undo what they have begun
	store    time.Time // the store closes; it has the last tenth of the cleanup time to itself
}

// newDeadlines divides a shutdown of length limit into phases. With a grace of zero, the cleanup may use all of limit.
func newDeadlines(now time.Time, limit, grace time.Duration) deadlines {
	cleanup := min(cleanupTime, limit)
	if grace > 0 {
		cleanup = min(cleanupTime, limit/2)
	}
	end := now.Add(limit)
	return deadlines{
		work: end.Add(-cleanup), abort: end.Add(-cleanup / 2), servers: end.Add(-cleanup * 2 / 5),
		features: end.Add(-cleanup / 5), late: end.Add(-cleanup / 10), store: end,
	}
}

// step is one named step of the shutdown.
type step struct {
	name string
	do   func() error
}

// run runs the step and waits for it until ctx ends. A timeout is logged but is not an error, because all work is on disk.
func (s step) run(ctx context.Context, log *slog.Logger) error {
	done := make(chan error, 1)
	go func() { done <- s.do() }()
	select {
	case err := <-done:
		if err != nil {
			return fmt.Errorf("stop %s: %w", s.name, err)
		}
		return nil
	case <-ctx.Done():
		log.Warn("not stopped in time", "step", s.name)
		return nil
	}
}

// runPhase runs steps one after another. It waits for them until deadline, and for at most MaxPhaseTime.
func runPhase(deadline time.Time, log *slog.Logger, steps ...step) error {
	ctx, cancel := context.WithTimeout(context.Background(), min(time.Until(deadline), MaxPhaseTime))
	defer cancel()
	var errs []error
	for _, s := range steps {
		errs = append(errs, s.run(ctx, log))
	}
	return errors.Join(errs...)
}
