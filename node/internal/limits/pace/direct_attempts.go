package pace

import "time"

// A direct attempt ignores the configured limits that are not HostWide. At a target without any HostWide limit, it
// still counts against them, and none starts while jobs wait. At any other target, direct attempts pass the waiting
// jobs, and would starve them at a limit that only the jobs obey. There they do not count against such a limit.

// TakeDirect is Take for a direct attempt, which must end with DoneDirect or CancelDirect. Any number of direct attempts
// delays the next dispatch by at most one interval plus Slack.
func (b *Budget) TakeDirect(now time.Time) {
	b.direct++
	b.begin(now)
	if b.directUsesRate() {
		b.starts.Take(b.usableRate(), now)
	}
}

// CancelDirect ends a direct attempt that was not sent.
func (b *Budget) CancelDirect(now time.Time) {
	b.direct--
	b.Done(Signal{}, now)
}

// countsDirect reports whether direct attempts count against a limit, given whether that is HostWide.
func (b *Budget) countsDirect(hostWide bool) bool {
	return hostWide || b.settings.HostWide == HostWide{}
}

func (b *Budget) directUsesRate() bool {
	return b.countsDirect(b.settings.HostWide.RPS) || b.hasRequestedRate()
}

// uncountedDirect returns the dispatches in flight that do not count against the configured concurrency limit.
func (b *Budget) uncountedDirect() int {
	if b.direct == 0 || b.settings.Adaptive || b.countsDirect(b.settings.HostWide.MaxConcurrent) {
		return 0
	}
	return b.direct
}
