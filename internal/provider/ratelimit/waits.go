package ratelimit

import (
	"regexp"
	"strconv"
	"strings"
	"time"
)

// waits lists the places where a throttled response may state a wait, in order of precedence. A wait for this request comes
// before the reset of a bucket, which may be the much later time when the bucket is full again.
var waits = []func(*response) Wait{
	retryAfter,
	bodyWait("retry_after"),              // Discord, Slack
	bodyWait("error.details.retryDelay"), // Gemini and other Google APIs
	queryCostWait,                        // Shopify
	messageWait,                          // OpenAI, Azure, Gemini
	bucketWait,
}

// statedWait returns the first wait that can be parsed. If there is none, it keeps the text of Retry-After for the attempt's record.
func statedWait(r *response) Wait {
	for _, read := range waits {
		if w := read(r); w.OK {
			return w
		}
	}
	return retryAfter(r)
}

// maxUnixTimeAge is how far in the past a Unix time in Retry-After may be. An older one, such as 999999999, is a very long wait.
const maxUnixTimeAge = 24 * time.Hour

func retryAfter(r *response) Wait {
	value := r.value("Retry-After")
	if ms, ok := r.msUntilUnixTime(value); ok && -ms < float64(maxUnixTimeAge.Milliseconds()) {
		return stated(atLeastASecond(scale(ms, time.Millisecond)), "Retry-After", value)
	}
	if d, ok := decimal(value, time.Second); ok {
		return stated(roundUp(d), "Retry-After", value)
	}
	if at, ok := httpDate(value); ok {
		return stated(atLeastASecond(at.Sub(r.date())), "Retry-After", value)
	}
	for _, name := range [...]string{"Retry-After-Ms", "X-Ms-Retry-After-Ms"} { // Azure
		if d, ok := decimal(r.value(name), time.Millisecond); ok {
			return stated(atLeastASecond(d), name, r.value(name))
		}
	}
	return Wait{Raw: excerpt(value)}
}

func stated(wait time.Duration, header, text string) Wait {
	return Wait{Wait: wait, Raw: excerpt(text), Header: header, OK: true}
}

// excerpt limits a target's text, which is stored with each attempt.
func excerpt(s string) string { return strings.ToValidUTF8(s[:min(len(s), 128)], "") }

// bodyWait reads seconds or a duration at a path of the body.
func bodyWait(path string) func(*response) Wait {
	return func(r *response) Wait {
		value := r.body.first(path)
		if d, ok := duration(value); ok {
			return stated(atLeastASecond(d), "", value)
		}
		return Wait{}
	}
}

// queryCostWait computes when Shopify's bucket will hold the cost of the query.
func queryCostWait(r *response) Wait {
	var n [3]float64
	for i, name := range [...]string{"requestedQueryCost", "throttleStatus.currentlyAvailable", "throttleStatus.restoreRate"} {
		var err error
		if n[i], err = strconv.ParseFloat(r.body.first("extensions.cost."+name), 64); err != nil {
			return Wait{}
		}
	}
	cost, available, rate := n[0], n[1], n[2]
	if rate <= 0 {
		return Wait{}
	}
	return Wait{Wait: atLeastASecond(scale((cost-available)/rate, time.Second)), OK: true}
}

const spanPattern = `(\d+(?:\.\d+)?) ?(milliseconds?|seconds?|minutes?|hours?|days?|ms|s|m|h)`

var (
	waitPhrase = regexp.MustCompile(`(?i)(?:try again|retry) (?:in|after) (?:` + spanPattern + `,? ?(?:and )?)+\b`)
	waitSpan   = regexp.MustCompile(spanPattern)
)

// messageWait reads phrases such as "Please try again in 1m30s" and "Try again in 21 minutes and 33 seconds".
func messageWait(r *response) Wait {
	for _, text := range r.body.messages() {
		phrase := waitPhrase.FindString(text)
		if phrase == "" {
			continue
		}
		var seconds float64
		for _, span := range waitSpan.FindAllStringSubmatch(strings.ToLower(phrase), -1) {
			d, _ := decimal(span[1], unitOf(span[2]))
			seconds += d.Seconds()
		}
		return stated(atLeastASecond(scale(seconds, time.Second)), "", strings.TrimSpace(phrase))
	}
	return Wait{}
}

func unitOf(name string) time.Duration {
	switch {
	case name == "ms" || strings.HasPrefix(name, "milli"):
		return time.Millisecond
	case name[0] == 's':
		return time.Second
	case name[0] == 'm':
		return time.Minute
	case name[0] == 'h':
		return time.Hour
	default:
		return 24 * time.Hour
	}
}
