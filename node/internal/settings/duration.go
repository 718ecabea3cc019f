package settings

import (
	"math/big"
	"time"
)

// parseDuration reads a duration such as 30s, 1h30m or "2 days", in nanoseconds. time.ParseDuration has neither days nor words.
func parseDuration(text string) (*big.Rat, bool) {
	sum := new(big.Rat)
	for text != "" {
		n, suffix, rest, ok := cutNumber(text)
		if !ok || nanosIn(suffix) == 0 {
			return nil, false
		}
		sum.Add(sum, n.Mul(n, big.NewRat(nanosIn(suffix), 1)))
		text = rest
	}
	return sum, true
}

// nanosIn returns the length of a unit of time, or 0 for any other word.
func nanosIn(unit string) int64 {
	switch unit {
	case "ms", "msec", "millisecond", "milliseconds":
		return int64(time.Millisecond)
	case "s", "sec", "secs", "second", "seconds":
		return int64(time.Second)
	case "m", "min", "mins", "minute", "minutes":
		return int64(time.Minute)
	case "h", "hr", "hrs", "hour", "hours":
		return int64(time.Hour)
	case "d", "day", "days":
		return int64(24 * time.Hour)
	}
	return 0
}
