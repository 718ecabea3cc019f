package waitreason

// Reason is the cause of a wait. Its number is stored with jobs, so a new Reason goes at the end.
type Reason uint8

// The reasons. docs/reference/pacing.md explains each.
const (
	None Reason = iota
	Paused
	NotReady
	PoolEmpty
	TargetDown
	Rate
	Concurrency
	Cost
	Quota
	Slowdown
	Ramp
	PromptCache
	RetryAfter
	Backoff
	Delay
	Failover
	UserConcurrency
	UserTPM
	UserTokensPerDay
	Order
	DiskSpace
	Group

	count
)

var names = [count]string{
	Paused:           "paused",
	NotReady:         "not_ready",
	PoolEmpty:        "pool_empty",
	TargetDown:       "target_down",
	Rate:             "rps",
	Concurrency:      "max_concurrent",
	Cost:             "cost_per_minute",
	Quota:            "quota",
	Slowdown:         "slowdown",
	Ramp:             "start_rps",
	PromptCache:      "prompt_cache",
	RetryAfter:       "retry_after",
	Backoff:          "backoff",
	Delay:            "delay",
	Failover:         "failover",
	UserConcurrency:  "user_max_concurrent",
	UserTPM:          "user_tpm",
	UserTokensPerDay: "user_tokens_per_day",
	Order:            "order",
	DiskSpace:        "disk_space",
	Group:            "group",
}

// String returns the reason's name. It is empty for None, and for a reason that a later release has stored.
func (r Reason) String() string {
	if r >= count {
		return ""
	}
	return names[r]
}

// LimitsUser reports whether the reason is a limit of one user.
func (r Reason) LimitsUser() bool {
	return r == UserConcurrency || r == UserTPM || r == UserTokensPerDay
}

// stopsTarget reports whether no job of a target with this reason starts, whatever its other limits allow.
func (r Reason) stopsTarget() bool {
	return r == Paused || r == NotReady || r == PoolEmpty || r == TargetDown || r == RetryAfter
}

// Tally sums an amount, such as time or jobs, by reason.
type Tally [count]int64

// Add counts an amount for a reason.
func (t *Tally) Add(r Reason, amount int64) {
	if r >= count {
		r = None
	}
	t[r] += max(amount, 0)
}

// Main returns the reason with the largest amount. It returns None if nearly all of the total is unexplained, as it is for a job
// that has waited at another node.
func (t *Tally) Main() Reason {
	main, most := None, t[None]/10
	for r := None + 1; r < count; r++ {
		if t[r] > most {
			main, most = r, t[r]
		}
	}
	return main
}
