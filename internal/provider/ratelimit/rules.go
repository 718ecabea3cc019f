package ratelimit

import (
	"regexp"
	"slices"
	"time"
)

// rule gives a verdict to the responses that have one of its statuses and match it.
type rule struct {
	statuses []int
	matches  func(*response) bool
	verdict  func(*response) Verdict
}

// outOfMoney matches the error codes about credit or spending. Providers add a code for each new scope, such as a project or a contract.
const outOfMoney = `(^|_)(spend(ing)?_(limit|cap)|credit_balance|insufficient_(quota|credits?|balance|funds)|organization_usage_limit)(_|$)`

// rules lists the responses whose status alone does not say what they mean. The first match wins. To teach the node another
// provider, add a row here, a row to TestProviderForms, and a line to docs/reference/pacing.md.
var rules = []rule{
	// OpenAI and Anthropic: the account is out of money.
	{[]int{429}, fieldLike("error.code", outOfMoney), exhausted},
	{[]int{429}, fieldLike("error.type", outOfMoney), exhausted},
	{[]int{429}, fieldLike("error.details.error_code", outOfMoney), exhausted},
	// OpenAI: a request that is larger than the whole limit.
	{[]int{429}, message(`^Request too large for `), exhausted},
	// Gemini: a quota of zero, no credit, or the monthly spend limit.
	{[]int{429}, field("error.details.violations.quotaValue", "0"), exhausted},
	{[]int{429}, message(`Quota exceeded for metric: \S+ limit: 0\b|prepayment credits are depleted|monthly spending cap`), exhausted},
	// Gemini: a daily quota. The response states a wait of seconds all the same.
	{[]int{429}, fieldLike("error.details.violations.quotaId", `PerDay`), throttledUntilMidnight},
	// Stripe: another request holds the lock on one object, which says nothing about the rate.
	{[]int{429}, field("error.code", "lock_timeout"), transient},
	// GitHub: a secondary rate limit. GitHub asks for at least a minute if it states no wait.
	{[]int{403, 429}, message(`secondary rate limit`), throttledFor(time.Minute)},
	{[]int{200}, graphQL(message(`secondary rate limit`)), throttledFor(time.Minute)},
	// GitHub's and Shopify's GraphQL APIs, and Slack, report a rate limit in the body.
	{[]int{200}, graphQL(field("errors.type", "RATE_LIMITED", "RATE_LIMIT")), throttled},
	{[]int{200}, graphQL(field("errors.extensions.code", "THROTTLED")), throttled},
	{[]int{200}, both(field("ok", "false"), field("error", "ratelimited", "rate_limited")), throttled},
	// GitHub and Azure API Management use 403 for rate limits as well as for missing permissions.
	{[]int{403}, hasRetryAfter, throttled},
	{[]int{403}, hasEmptyBucket, throttled},
	{[]int{403}, message(`^Token quota is exceeded`), throttled},
	// AWS, whose services mostly use 400. S3 and EC2 use 503.
	{[]int{400, 503}, awsThrottles, throttled},
	// The flex tiers of OpenAI and Groq have no spare capacity.
	{[]int{429}, field("error.code", "resource_unavailable"), throttledAlone},
	{[]int{429}, field("error.type", "resource_unavailable"), throttledAlone},
	{[]int{498}, field("error.code", "capacity_exceeded"), throttledAlone},
	{[]int{498}, message(`(?i)capacity`), throttledAlone}, // ArcGIS uses 498 for an invalid token
	// A full queue: vLLM, SGLang and Ollama.
	{[]int{503}, message(`^The engine (is currently busy|has reached its prefill token backlog limit)`), queueFull},
	{[]int{503}, message(`^(The request (queue is full|is aborted by a higher priority request)|Request waiting timeout reached)`), queueFull},
	{[]int{503}, message(`^server busy, please try again`), queueFull},
	// A 503 that states no wait may come from a target that is down, so it is transient.
	{[]int{503}, hasRetryAfter, throttled},
	// llama.cpp while it loads its model.
	{[]int{503}, field("error.type", "unavailable_error"), throttled},
	// OpenAI and Gemini when a model is overloaded.
	{[]int{503}, field("error.code", "server_is_overloaded", "slow_down"), throttled},
	{[]int{503}, message(`(engine|model|servers?) (is|are) (currently )?(overloaded|experiencing high demand)`), throttled},
	{[]int{429, 529}, func(*response) bool { return true }, throttled},
}

func exhausted(*response) Verdict { return Verdict{Class: Permanent, Exhausted: true} }

func throttled(r *response) Verdict {
	return Verdict{Class: Throttled, Overload: true, Wait: statedWait(r)}
}

// throttledAlone describes a rejection that says nothing about the sender's other requests.
func throttledAlone(r *response) Verdict { return Verdict{Class: Throttled, Wait: retryAfter(r)} }

func queueFull(r *response) Verdict {
	v := throttled(r)
	v.QueueFull = true
	return v
}

// throttledFor describes a rejection, with a default wait for the responses that state none.
func throttledFor(wait time.Duration) func(*response) Verdict {
	return func(r *response) Verdict {
		v := throttled(r)
		if !v.Wait.OK {
			v.Wait = Wait{Wait: wait, OK: true}
		}
		return v
	}
}

// throttledUntilMidnight waits until Google's daily quotas reset, whatever wait the response states.
func throttledUntilMidnight(r *response) Verdict {
	return Verdict{Class: Throttled, Overload: true, Wait: Wait{Wait: untilPacificMidnight(r), OK: true}}
}

// untilPacificMidnight uses standard time, so in summer it is an hour late and never early.
func untilPacificMidnight(r *response) time.Duration {
	const day, offset = 24 * time.Hour, 8 * time.Hour
	now := r.date()
	return atLeastASecond(now.Add(-offset).Truncate(day).Add(day + offset).Sub(now))
}

// transient ignores the resets of rate limits, which many targets send with every response. Its Retry-After signals no
// overload, because a CDN adds one to each of its errors.
func transient(r *response) Verdict {
	return Verdict{Class: Transient, Overload: r.status == 503, Wait: retryAfter(r)}
}

func hasRetryAfter(r *response) bool { return retryAfter(r).OK }

// field matches a body that has one of the values at a path.
func field(path string, values ...string) func(*response) bool {
	return func(r *response) bool {
		return slices.ContainsFunc(r.body[path], func(v string) bool { return slices.Contains(values, v) })
	}
}

// fieldLike matches a body with a value at a path that matches a regular expression.
func fieldLike(path, expr string) func(*response) bool {
	re := regexp.MustCompile(expr)
	return func(r *response) bool { return slices.ContainsFunc(r.body[path], re.MatchString) }
}

// message matches a body whose error message matches a regular expression.
func message(expr string) func(*response) bool {
	re := regexp.MustCompile(expr)
	return func(r *response) bool { return slices.ContainsFunc(r.body.messages(), re.MatchString) }
}

// graphQL restricts a match to responses without data. A response with data was at least partly executed and must not be repeated.
func graphQL(matches func(*response) bool) func(*response) bool {
	return both(matches, func(r *response) bool { return !r.body.has("data") })
}

func both(a, b func(*response) bool) func(*response) bool {
	return func(r *response) bool { return a(r) && b(r) }
}
