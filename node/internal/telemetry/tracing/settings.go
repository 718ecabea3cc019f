package tracing

import (
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"unicode"
	"unicode/utf8"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
)

// ParsePairs parses a list such as OTEL_RESOURCE_ATTRIBUTES: key=value, separated by commas, with percent-encoded values.
// The error does not quote the list, which may hold a credential.
func ParsePairs(list string) (map[string]string, error) {
	pairs := make(map[string]string)
	for i, entry := range strings.Split(list, ",") {
		if strings.TrimSpace(entry) == "" {
			continue
		}
		key, encoded, found := strings.Cut(entry, "=")
		key = strings.TrimSpace(key)
		value, err := url.PathUnescape(strings.TrimSpace(encoded))
		if !found || err != nil || !validKey(key) || !utf8.ValidString(value) || strings.ContainsFunc(value, unicode.IsControl) {
			return nil, fmt.Errorf("entry %d must be key=value, with a percent-encoded value that has no control character", i+1)
		}
		pairs[key] = value
	}
	return pairs, nil
}

func validKey(key string) bool {
	return key != "" && !strings.ContainsFunc(key, func(r rune) bool { return r <= ' ' || r > '~' || r == ':' })
}

// Errors of ParseSampler. Each text is the rule that the value breaks.
var (
	ErrSampler = errors.New("always_on, always_off or traceidratio, with or without the prefix parentbased_")
	ErrRatio   = errors.New("a number from 0 to 1")
)

// ParseSampler returns the sampler for the values of OTEL_TRACES_SAMPLER and OTEL_TRACES_SAMPLER_ARG.
func ParseSampler(name, arg string) (sdktrace.Sampler, error) {
	name, parentBased := strings.CutPrefix(strings.ToLower(name), "parentbased_")
	var s sdktrace.Sampler
	switch name {
	case "always_on":
		s = sdktrace.AlwaysSample()
	case "always_off":
		s = sdktrace.NeverSample()
	case "traceidratio":
		ratio, err := strconv.ParseFloat(arg, 64)
		if inRange := ratio >= 0 && ratio <= 1; err != nil || !inRange {
			return nil, ErrRatio
		}
		s = sdktrace.TraceIDRatioBased(ratio)
	default:
		return nil, ErrSampler
	}
	if parentBased {
		s = sdktrace.ParentBased(s)
	}
	return s, nil
}
