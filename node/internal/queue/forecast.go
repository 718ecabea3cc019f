package queue

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
)

// maxForecastQueues limits how long a forecast holds a target's lock. Only the target's rate and concurrency apply to the jobs of
// further tenant queues.
const maxForecastQueues = 10_000

// Forecast predicts how the backlog of a target drains. It is zero if no job waits.
func (q *Queue) Forecast(name string) pace.Forecast {
	t := q.find(name)
	if t == nil {
		return pace.Forecast{}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	backoff := false // a job is neither in memory nor queued on disk, so it waits for its retry
	reasons := backlogReasons{byKey: map[[16]byte]waitreason.Tally{}}
	flows := func(yield func(*pace.Flow[*tenantQueue], int) bool) {
		left := maxForecastQueues
		for l := range t.branches {
			for s := range l.branch {
				awaitsRetry := s.backlog > s.tracked && !s.more
				backoff = backoff || awaitsRetry
			}
			jobs := l.flowBacklog() - l.flow().InFlight()
			reasons.add(l, jobs)
			if left == 0 {
				return
			}
			if jobs > 0 && !yield(l.flow(), jobs) {
				return
			}
			left--
		}
	}
	waiting, held := t.backlog-t.pace.Budget().InFlight(), t.heldByKey()
	f := t.pace.Forecast(waiting, flows, time.Now())
	correct := func(b pace.Bottleneck, held int) pace.Bottleneck {
		switch {
		case t.paused && b.Limit != "":
			return pace.Bottleneck{Limit: waitreason.LimitPaused}
		case 2*held > waiting: // the estimate assumes that slots are scarce
			return pace.Bottleneck{Limit: waitreason.LimitPromptCache}
		case backoff && isFallback(b):
			return pace.Bottleneck{Limit: waitreason.LimitBackoff}
		}
		return b
	}
	f.Bottleneck = withReason(correct(f.Bottleneck, len(t.holds.places)), reasons.all)
	for key, b := range f.Keys {
		f.Keys[key] = withReason(correct(b, held[key]), reasons.byKey[key])
	}
	return f
}

// isFallback reports whether a forecast names the rate only because it has found no limit that delays the jobs.
func isFallback(b pace.Bottleneck) bool {
	return b.Limit == waitreason.LimitRate && b.Drain < time.Second
}
