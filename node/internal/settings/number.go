package settings

import (
	"math"
	"math/big"
	"regexp"
	"strings"
)

const decimalPattern = `(?:\d+(?:_\d+)*(?:\.\d*)?|\.\d+)(?:e[+-]?\d{1,2})?`

// unlimitedRate is how maxRPS is printed, and may be written.
const unlimitedRate = "unlimited"

var (
	numberWithUnit = regexp.MustCompile(`^(` + decimalPattern + `)\s*([a-z%]*)\s*`)
	// groupedDigits matches 1,000 and 1.000, which mean different numbers in different countries.
	groupedDigits = regexp.MustCompile(`^[1-9]\d{0,2}([.,' ]\d{3})+$`)
	// groupedBeforeUnit matches such a number before a unit, as in 1.000/min.
	groupedBeforeUnit = regexp.MustCompile(`^([1-9]\d{0,2})[.,](\d{3}) ?[a-zA-Z/]`)
	decimalComma      = regexp.MustCompile(`^\d+,\d`)
)

// parseNumber converts text to the unit that a setting's unit tag names. A bare number is in that unit already. The arithmetic is
// exact, so 0.1s is 100 ms and a value that does not convert to a whole number can be rejected instead of rounded.
func parseNumber(text, unit string) (*big.Rat, bool) {
	text = strings.ToLower(strings.TrimSpace(text))
	text, negative := strings.CutPrefix(text, "-")
	if !negative {
		text = strings.TrimPrefix(text, "+")
	}
	n, ok := parseMagnitude(text, strings.ToLower(unit))
	if ok && negative {
		n.Neg(n)
	}
	return n, ok
}

func parseMagnitude(text, unit string) (*big.Rat, bool) {
	n, suffix, rest, ok := cutNumber(text)
	parse, scale := parseDuration, nanosIn(unit)
	switch {
	case text == unlimitedRate && isRate(unit):
		return big.NewRat(maxRPS, 1), true
	case !ok, groupedBeforeUnit.MatchString(text):
		return nil, false
	case rest == "" && (suffix == "" || suffix == unit):
		return n, true
	case isRate(unit):
		return parseRate(text, unit)
	case scale == 0:
		parse, scale = parseSize, bytesIn(unit)
	}
	if n, ok = parse(text); !ok || scale == 0 {
		return nil, false
	}
	return n.Quo(n, big.NewRat(scale, 1)), true
}

// parseWhole is parseNumber for a setting that takes whole numbers.
func parseWhole(text, unit string) (int64, bool) {
	n, ok := parseNumber(text, unit)
	if !ok || !n.IsInt() || !n.Num().IsInt64() || groupedDigits.MatchString(text) {
		return 0, false
	}
	return n.Num().Int64(), true
}

// parseFloat is parseNumber for a setting that takes fractions. The result is finite.
func parseFloat(text, unit string) (float64, bool) {
	n, ok := parseNumber(text, unit)
	if !ok {
		return 0, false
	}
	f, _ := n.Float64()
	return f, !math.IsInf(f, 0)
}

// cutNumber splits "1h30m" into 1, "h" and "30m".
func cutNumber(text string) (n *big.Rat, suffix, rest string, ok bool) {
	m := numberWithUnit.FindStringSubmatch(text)
	if m == nil {
		return nil, "", "", false
	}
	n, ok = new(big.Rat).SetString(strings.ReplaceAll(m[1], "_", ""))
	return n, m[2], text[len(m[0]):], ok
}

// numberHint says how to fix text, which was rejected as a number in unit. It is appended to the rule and may be empty.
func numberHint(text, unit string) string {
	switch _, isNumber := parseNumber(text, unit); {
	case groupedBeforeUnit.MatchString(text):
		return " (three digits after a separator are ambiguous: write 1500 or 1.5)"
	case groupedDigits.MatchString(text) || decimalComma.MatchString(text):
		return " (write no thousands separator, and a point for a fraction)"
	case strings.Contains(text, " #"):
		return " (put the comment on a line of its own)"
	case isNumber:
		return ""
	case isRate(unit):
		return " (or a rate such as 100/min)"
	case nanosIn(unit) > 0:
		return " (or a duration such as 30s or 5m)"
	case bytesIn(strings.ToLower(unit)) > 0:
		return " (or a size such as 10MB)"
	}
	return ""
}
