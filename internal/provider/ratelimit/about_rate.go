package ratelimit

import (
	"maps"
	"net/http"
	"regexp"
	"slices"
)

var (
	rateWords = regexp.MustCompile(`(?i)rate.?limit|too many|per.(sec|min)|\b[RT]P[MS]\b|concurren|throttl|slow down|overload|\bbusy|` +
		`capacity|resource.*exhausted|(try again|retry) (in|after) \d`)
	lastingWords = regexp.MustCompile(`(?i)per.day|daily|monthly|balance`)
)

// AboutRate reports whether a throttled response may be about a limit that passes within a minute. It returns false if the
// response has a message that does not say so, because APIs also use 429 for an empty account and other lasting causes.
func AboutRate(h http.Header, body []byte) bool {
	f := flatten(h, body)
	if awsThrottles(&response{header: h, raw: body, body: f}) {
		return true
	}
	texts := f.messages()
	if len(texts) == 0 {
		texts = slices.Concat(slices.Collect(maps.Values(f))...)
	}
	if len(f) == 0 && len(body) > 0 && h["Content-Encoding"] == nil { // not JSON
		texts = []string{string(body[:min(len(body), maxErrorBody)])}
	}
	return len(texts) == 0 || slices.ContainsFunc(texts, rateWords.MatchString) && !slices.ContainsFunc(texts, lastingWords.MatchString)
}
