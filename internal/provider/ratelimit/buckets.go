package ratelimit

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// buckets lists the headers that describe one rate limit each, in canonical spelling: its size, what remains, and when it resets.
// Of several reset headers, the first one present counts.
var buckets = []struct {
	limit, remaining string
	reset            []string
	unit             Unit
	window           time.Duration // see Quota.Window
}{
	// IETF drafts up to 6
	{"Ratelimit-Limit", "Ratelimit-Remaining", []string{"Ratelimit-Reset"}, Requests, time.Second},
	// Discord and GitHub, and a common spelling of the same
	{"X-Ratelimit-Limit", "X-Ratelimit-Remaining", []string{"X-Ratelimit-Reset-After", "X-Ratelimit-Reset"}, Requests, time.Second},
	{"X-Rate-Limit-Limit", "X-Rate-Limit-Remaining", []string{"X-Rate-Limit-Reset"}, Requests, time.Second},
	// OpenAI, Azure OpenAI
	{"X-Ratelimit-Limit-Requests", "X-Ratelimit-Remaining-Requests", []string{"X-Ratelimit-Reset-Requests"}, Requests, time.Minute},
	{"X-Ratelimit-Limit-Tokens", "X-Ratelimit-Remaining-Tokens", []string{"X-Ratelimit-Reset-Tokens"}, ReservedTokens, time.Minute},
	{
		"X-Ratelimit-Limit-Project-Tokens", "X-Ratelimit-Remaining-Project-Tokens",
		[]string{"X-Ratelimit-Reset-Project-Tokens"}, ReservedTokens, time.Minute,
	},
	// Anthropic
	{
		"Anthropic-Ratelimit-Requests-Limit", "Anthropic-Ratelimit-Requests-Remaining",
		[]string{"Anthropic-Ratelimit-Requests-Reset"}, Requests, time.Minute,
	},
	{
		"Anthropic-Ratelimit-Tokens-Limit", "Anthropic-Ratelimit-Tokens-Remaining",
		[]string{"Anthropic-Ratelimit-Tokens-Reset"}, Tokens, time.Minute,
	},
	{
		"Anthropic-Ratelimit-Input-Tokens-Limit", "Anthropic-Ratelimit-Input-Tokens-Remaining",
		[]string{"Anthropic-Ratelimit-Input-Tokens-Reset"}, InputTokens, time.Minute,
	},
	{
		"Anthropic-Ratelimit-Output-Tokens-Limit", "Anthropic-Ratelimit-Output-Tokens-Remaining",
		[]string{"Anthropic-Ratelimit-Output-Tokens-Reset"}, OutputTokens, time.Minute,
	},
}

// firstOf returns the name and value of the first of the headers that is present, or else the first name.
func (r *response) firstOf(names []string) (name, value string) {
	name = names[max(slices.IndexFunc(names, func(name string) bool { return r.value(name) != "" }), 0)]
	return name, r.value(name)
}

// bucket is the state of one rate limit.
type bucket struct {
	counted bool // the response says how much remains
	empty   bool // nothing remains
	reset   Wait
}

// bucketWait returns the latest reset of an empty bucket. If the response counts no bucket, any of them may be the empty one.
func bucketWait(r *response) (latest Wait) {
	list := r.buckets()
	counted := slices.ContainsFunc(list, func(b bucket) bool { return b.counted })
	for _, b := range list {
		if (b.empty || !counted) && b.reset.Wait > latest.Wait {
			latest = b.reset
		}
	}
	return latest
}

func hasEmptyBucket(r *response) bool {
	return slices.ContainsFunc(r.buckets(), func(b bucket) bool { return b.empty && b.reset.OK })
}

func (r *response) buckets() []bucket {
	list := r.ietfBuckets()
	for _, names := range buckets {
		header, reset := r.firstOf(names.reset)
		remaining := r.value(names.remaining)
		if remaining != "-1" { // Azure sends -1 with a reset of 0 for a limit that it does not track
			list = append(list, r.bucket(remaining, reset, header))
		}
	}
	return list
}

func (r *response) bucket(remaining, reset, header string) bucket {
	left, counted := number(remaining)
	b := bucket{counted: counted, empty: counted && left < 1}
	if d, ok := r.resetIn(reset); ok {
		b.reset = stated(atLeastASecond(d), header, reset)
	}
	return b
}

// resetIn parses seconds, a duration, a Unix time in seconds or milliseconds, an RFC 3339 time or an HTTP date.
func (r *response) resetIn(value string) (time.Duration, bool) {
	if ms, ok := r.msUntilUnixTime(value); ok {
		return scale(ms, time.Millisecond), true
	}
	if d, ok := duration(value); ok {
		return d, true
	}
	if at, err := time.Parse(time.RFC3339, value); err == nil {
		return at.Sub(r.date()), true
	}
	at, ok := httpDate(value)
	return at.Sub(r.date()), ok
}

// msUntilUnixTime returns the milliseconds until a value that is a Unix time, in seconds or milliseconds. They may be negative.
func (r *response) msUntilUnixTime(value string) (float64, bool) {
	const epoch = 100_000_000 // as seconds to wait, this would be three years
	n, ok := number(value)
	if !ok || n < epoch {
		return 0, false
	}
	if n < 1000*epoch {
		n *= 1000
	}
	return n - float64(r.date().UnixMilli()), true
}

// ietfBuckets parses the RateLimit header of draft-ietf-httpapi-ratelimit-headers in its three syntaxes:
//
//	limit=100, remaining=0, reset=50    draft 7
//	"default";r=0;t=50, "day";r=7;t=9   drafts 8 to 11
//	"default";a=0;w=50                  draft 12
func (r *response) ietfBuckets() (list []bucket) {
	const name = "Ratelimit"
	for _, item := range ietfItems(r.value(name)) {
		list = append(list, r.bucket(item.remaining(), item.reset(), name))
	}
	return list
}

// ietfItem is one policy in a RateLimit or RateLimit-Policy header.
type ietfItem struct {
	name   string // with its quotes; empty in draft 7
	params map[string]string
}

func (i ietfItem) remaining() string {
	return cmp.Or(i.params["a"], i.params["r"], i.params["remaining"])
}
func (i ietfItem) reset() string { return cmp.Or(i.params["t"], i.params["w"], i.params["reset"]) }

func ietfItems(value string) (list []ietfItem) {
	texts := strings.Split(value, ",")
	if !strings.Contains(value, ";") {
		texts = []string{";" + strings.Join(texts, ";")}
	}
	for _, text := range texts {
		name, _, _ := strings.Cut(strings.TrimSpace(text), ";")
		item := ietfItem{name, make(map[string]string)}
		for param := range strings.SplitSeq(text, ";") {
			key, v, _ := strings.Cut(strings.TrimSpace(param), "=")
			item.params[key] = v
		}
		list = append(list, item)
	}
	return list
}
