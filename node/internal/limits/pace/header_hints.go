package pace

import (
	"math"
	"net/http"
	"strconv"
	"strings"
)

// Hint is an optional value that a target sent in a response header.
type Hint[T any] struct {
	Value T
	// Header is the canonical name of the header that supplied Value, from a small fixed set. It is empty if no header did.
	Header string
}

// Given reports whether a header supplied a value.
func (h Hint[T]) Given() bool { return h.Header != "" }

// parseHint parses the header X-Aqueduct-<name>, or its X-Aquifer alias if the former has no valid value. Values that read
// rejects are ignored, and merge combines multiple values. Repeated headers and comma-separated values both form a list (RFC
// 9110, 5.3).
func parseHint[T any](h http.Header, name string, read func(string) (T, bool), merge func(a, b T) T) Hint[T] {
	for _, prefix := range [...]string{"X-Aqueduct-", "X-Aquifer-"} {
		var found Hint[T]
		for _, list := range h.Values(prefix + name) {
			for s := range strings.SplitSeq(list, ",") {
				v, ok := read(trim(s))
				switch {
				case !ok:
				case found.Given():
					found.Value = merge(found.Value, v)
				default:
					found = Hint[T]{v, prefix + name}
				}
			}
		}
		if found.Given() {
			return found
		}
	}
	return Hint[T]{}
}

// parseDecimal parses a finite, unsigned number in decimal notation.
func parseDecimal(s string) (float64, bool) {
	if s == "" || s[0] < '0' || s[0] > '9' || strings.Trim(s, "0123456789.eE+-") != "" {
		return 0, false
	}
	f, err := strconv.ParseFloat(s, 64)
	return f, err == nil
}

// parseNonNegative parses an integer of 0 or more.
func parseNonNegative(s string) (int, bool) {
	n, ok := parseDigits(s)
	return int(min(n, math.MaxInt)), ok
}

// parsePositive parses an integer of 1 or more.
func parsePositive(s string) (int, bool) {
	n, ok := parseNonNegative(s)
	return n, ok && n > 0
}

// parseBool accepts exactly "true" and "false".
func parseBool(s string) (yes, ok bool) { return s == "true", s == "true" || s == "false" }

// parseSwitch accepts "enabled", "disabled", "true" and "false".
func parseSwitch(s string) (on, ok bool) {
	if s == "enabled" || s == "disabled" {
		return s == "enabled", true
	}
	return parseBool(s)
}

func minOf[T int | float64](a, b T) T { return min(a, b) }

// minNonZero returns the lower of two limits, where 0 means unlimited.
func minNonZero(a, b int) int {
	if a == 0 || b == 0 {
		return max(a, b)
	}
	return min(a, b)
}

// logicalOr merges two boolean hints. True wins because it is the cautious choice: slow down, isolate tenants, do not retry.
func logicalOr(a, b bool) bool { return a || b }

// trim removes the optional white space around a header's value (RFC 9110, 5.6.3).
func trim(s string) string { return strings.Trim(s, " \t") }

// parseDigits parses a string of decimal digits only. It returns math.MaxInt64 on overflow.
func parseDigits(s string) (int64, bool) {
	var n int64
	for i := range len(s) {
		c := s[i]
		if c < '0' || c > '9' {
			return 0, false
		}
		if d := int64(c - '0'); n > (math.MaxInt64-d)/10 {
			n = math.MaxInt64
		} else {
			n = 10*n + d
		}
	}
	return n, s != ""
}
