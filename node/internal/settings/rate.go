package settings

import (
	"math/big"
	"regexp"
	"slices"
	"strings"
	"time"
)

var ratePattern = regexp.MustCompile(`^(` + decimalPattern + `)\s*(?:rp([smhd])|([a-z]*?)\s*(?:/|\sper\s)\s*(.+))$`)

// ParseRPS converts a value of the key rps to requests a second. It does not check the range.
func ParseRPS(text string) (float64, bool) {
	n, ok := parseNumber(text, "requests/s")
	if !ok {
		return 0, false
	}
	rps, _ := n.Float64()
	return rps, true
}

// parseRate converts 100/min, 10/30s, "100 requests per minute" or 100rpm to a rate per second.
func parseRate(text, unit string) (*big.Rat, bool) {
	m := ratePattern.FindStringSubmatch(text)
	// Another noun, as in "90k/min" or "900 tokens/min", is not a count of what the setting limits.
	if len(m) == 0 || !slices.Contains([]string{"", "r", "req", "reqs", "request", "requests", "calls", strings.TrimSuffix(unit, "/s")}, m[3]) {
		return nil, false
	}
	period := m[2] + m[4]
	if nanosIn(period) > 0 {
		period = "1" + period
	}
	count, _, _, okCount := cutNumber(m[1])
	nanos, okPeriod := parseDuration(period)
	if !okCount || !okPeriod || nanos.Sign() == 0 {
		return nil, false
	}
	return count.Quo(count, nanos).Mul(count, big.NewRat(int64(time.Second), 1)), true
}

func isRate(unit string) bool { return unit == "rps" || strings.HasSuffix(unit, "/s") }
