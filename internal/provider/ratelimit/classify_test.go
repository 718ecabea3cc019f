package ratelimit_test

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
)

// now is 1767268800 in Unix seconds, and 04:00 in California.
var now = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// header parses "Name: value" fields that are separated by "|".
func header(fields string) http.Header {
	h := make(http.Header)
	for field := range strings.SplitSeq(fields, "|") {
		if name, value, ok := strings.Cut(field, ": "); ok {
			h.Add(name, value)
		}
	}
	return h
}

func describe(v ratelimit.Verdict) string {
	text := [...]string{"success", "throttled", "transient", "permanent"}[v.Class]
	if v.Exhausted {
		text += " exhausted"
	}
	if v.Overload != (v.Class == ratelimit.Throttled) {
		text += " overload"
	}
	if v.Wait.OK {
		text += " " + v.Wait.Wait.String()
	}
	return text
}

type form struct {
	name         string
	status       int
	header, body string
	want         string
}

func errorCode(code string) string    { return fmt.Sprintf(`{"error":{"code":%q}}`, code) }
func errorMessage(text string) string { return fmt.Sprintf(`{"error":{"message":%q}}`, text) }

func quotaFailure(id, value string) string {
	return fmt.Sprintf(`{"error":{"code":429,"status":"RESOURCE_EXHAUSTED","details":[
		{"@type":"type.googleapis.com/google.rpc.QuotaFailure","violations":[{"quotaId":%q,"quotaValue":%q}]},
		{"@type":"type.googleapis.com/google.rpc.RetryInfo","retryDelay":"25s"}]}}`, id, value)
}

const (
	openAIRequestsLeft = "x-ratelimit-remaining-requests: 950|x-ratelimit-reset-requests: 1h12m|"
	shopifyThrottled   = `{"errors":[{"message":"Throttled","extensions":{"code":"THROTTLED"}}],"extensions":{"cost":{"requestedQueryCost":752,
		"actualQueryCost":null,"throttleStatus":{"maximumAvailable":1000.0,"currentlyAvailable":600,"restoreRate":50.0}}}}`
)

var providerForms = []form{
	{"OpenAI/tokens exhausted", 429, openAIRequestsLeft + "x-ratelimit-remaining-tokens: 0|x-ratelimit-reset-tokens: 1.8s", "", "throttled 2s"},
	{"OpenAI/requests exhausted", 429, "x-ratelimit-remaining-requests: 0|x-ratelimit-reset-requests: 6m0s", "", "throttled 6m0s"},
	{"OpenAI/project tokens exhausted", 429, "x-ratelimit-remaining-project-tokens: 0|x-ratelimit-reset-project-tokens: 20ms", "", "throttled 1s"},
	{"OpenAI/nothing exhausted", 429, openAIRequestsLeft + "x-ratelimit-remaining-tokens: 12|x-ratelimit-reset-tokens: 59s", "", "throttled"},
	{"OpenAI/resets without counts", 429, "x-ratelimit-reset-requests: 6m5s|x-ratelimit-reset-tokens: 1s", "", "throttled 6m5s"},
	{"OpenAI/wait in the message", 429, openAIRequestsLeft, errorMessage("Limit 30000, Used 29000. Please try again in 1m2.5s. Visit"), "throttled 1m3s"},
	{"OpenAI/milliseconds in the message", 429, "", errorMessage("Please try again in 120ms."), "throttled 1s"},
	{"OpenAI/slow down", 429, "Retry-After: 5", errorCode("slow_down"), "throttled 5s"},
	{"OpenAI/overloaded", 503, openAIRequestsLeft, errorCode("server_is_overloaded"), "throttled"},
	{"OpenAI/no quota", 429, "", errorCode("insufficient_quota"), "permanent exhausted"},
	{"OpenAI/no quota by type", 429, "", `{"error":{"type":"insufficient_quota","code":null}}`, "permanent exhausted"},
	{"OpenAI/no credit", 429, "", errorCode("credit_balance_exhausted"), "permanent exhausted"},
	{"OpenAI/usage limit", 429, "", errorCode("organization_usage_limit_exceeded"), "permanent exhausted"},
	{"OpenAI/organization spend limit", 429, "", errorCode("organization_spend_limit_exceeded"), "permanent exhausted"},
	{"OpenAI/project spend limit", 429, "", errorCode("project_spend_limit_exceeded"), "permanent exhausted"},
	{"OpenAI/key spend limit", 429, "", errorCode("api_key_spend_limit_exceeded"), "permanent exhausted"},
	{"OpenAI/request above the limit", 429, "", errorMessage("Request too large for gpt-4o on tokens per min (TPM)"), "permanent exhausted"},

	{"Azure/retry-after-ms", 429, "retry-after-ms: 20000", "", "throttled 20s"},
	{"Azure/x-ms-retry-after-ms", 429, "x-ms-retry-after-ms: 1500", "", "throttled 2s"},
	{"Azure/reset in seconds", 429, "x-ratelimit-remaining-tokens: 0|x-ratelimit-reset-tokens: 37", "", "throttled 37s"},
	{"Azure/untracked limit", 429, "x-ratelimit-remaining-tokens: -1|x-ratelimit-reset-tokens: 0", "", "throttled"},
	{"Azure/wait in the message", 429, "", errorMessage("Please retry after 37 seconds. Please go here"), "throttled 37s"},
	{"Azure/gateway rate", 429, "", `{"statusCode":429,"message":"Token limit is exceeded. Try again in 53 seconds."}`, "throttled 53s"},
	{"Azure/gateway quota", 403, "", `{"message":"Token quota is exceeded. Try again in 2 days, 1 hour and 3 seconds."}`, "throttled 49h0m3s"},

	{"Anthropic/retry-after", 429, "retry-after: 7|anthropic-ratelimit-requests-remaining: 0|anthropic-ratelimit-requests-reset: 2026-01-01T12:01:00Z", "", "throttled 7s"},
	{"Anthropic/requests exhausted", 429, "anthropic-ratelimit-requests-remaining: 0|anthropic-ratelimit-requests-reset: 2026-01-01T12:01:00Z", "", "throttled 1m0s"},
	{"Anthropic/tokens exhausted", 429, "anthropic-ratelimit-tokens-remaining: 0|anthropic-ratelimit-tokens-reset: 2026-01-01T12:00:09Z", "", "throttled 9s"},
	{"Anthropic/input tokens exhausted", 429, "anthropic-ratelimit-input-tokens-remaining: 0|anthropic-ratelimit-input-tokens-reset: 2026-01-01T12:00:08Z", "", "throttled 8s"},
	{"Anthropic/output tokens exhausted", 429, "anthropic-ratelimit-output-tokens-remaining: 0|anthropic-ratelimit-output-tokens-reset: 2026-01-01T12:00:06Z", "", "throttled 6s"},
	{"Anthropic/overloaded", 529, "", `{"type":"error","error":{"type":"overloaded_error"}}`, "throttled"},
	{"Anthropic/contract spend limit", 429, "", anthropicCode("contract_spend_limit_reached"), "permanent exhausted"},
	{"Anthropic/linked spend limit", 429, "", anthropicCode("linked_organization_spend_limit_reached"), "permanent exhausted"},
	{"Anthropic/ramp limit", 429, "", anthropicCode("ramp_limit_exceeded"), "throttled"},
	{"Anthropic/spend limit", 429, "", `{"error":{"type":"rate_limit_error","details":{"error_code":"enforced_spend_limit_reached"}}}`, "permanent exhausted"},
	{"Anthropic/no credit", 400, "", errorMessage("Your credit balance is too low"), "permanent"},

	{"Gemini/retry info", 429, "", quotaFailure("GenerateRequestsPerMinutePerProjectPerModel", "10"), "throttled 25s"},
	{"Gemini/retry info of a stream", 429, "", "[" + quotaFailure("GenerateRequestsPerMinute", "10") + "]", "throttled 25s"},
	{"Gemini/wait in the message", 429, "", errorMessage("check your plan and billing details.\nPlease retry in 58.821668433s."), "throttled 59s"},
	{"Gemini/daily quota", 429, "", quotaFailure("GenerateRequestsPerDayPerProjectPerModel-FreeTier", "25"), "throttled 20h0m0s"},
	{"other/a quota that names no period", 429, "", errorCode("quota_exceeded"), "throttled"},
	{"other/a wait in an error string", 429, "", `{"error":"busy, try again in 20s"}`, "throttled 20s"},
	{"Gemini/quota of zero", 429, "", quotaFailure("GenerateRequestsPerDay", "0"), "permanent exhausted"},
	{"Gemini/quota of zero in the message", 429, "", errorMessage("* Quota exceeded for metric: a.b/requests, limit: 0\nPlease retry in 5s."), "permanent exhausted"},
	{"Gemini/no credit", 429, "", errorMessage("Your prepayment credits are depleted."), "permanent exhausted"},
	{"Gemini/spend limit", 429, "", errorMessage("Your project has exceeded its monthly spending cap."), "permanent exhausted"},
	{"Gemini/payment required", 402, "", errorCode("payment_required"), "permanent"},
	{"Gemini/Vertex without a wait", 429, "", errorMessage("Resource exhausted, please try again later."), "throttled"},

	{"GitHub/primary limit", 403, "x-ratelimit-remaining: 0|x-ratelimit-reset: 1767269400", "", "throttled 10m0s"},
	{"GitHub/primary limit by the target's clock", 429, "Date: Thu, 01 Jan 2026 12:05:00 GMT|x-ratelimit-remaining: 0|x-ratelimit-reset: 1767269400", "", "throttled 5m0s"},
	{"GitHub/secondary limit", 403, "retry-after: 3|x-ratelimit-remaining: 4000|x-ratelimit-reset: 1767269400", "", "throttled 3s"},
	{"GitHub/secondary limit without a wait", 403, "x-ratelimit-remaining: 4000|x-ratelimit-reset: 1767269400", `{"message":"You have exceeded a secondary rate limit."}`, "throttled 1m0s"},
	{"GitHub/forbidden", 403, "x-ratelimit-remaining: 4000|x-ratelimit-reset: 1767269400", `{"message":"Must have admin rights. Try again in 5 minutes"}`, "permanent"},
	{"GitHub/last request of the window", 200, "x-ratelimit-remaining: 0|x-ratelimit-reset: 1767269400", `{"id":1}`, "success"},
	{"GitHub/not found with the last request", 404, "x-ratelimit-remaining: 0|x-ratelimit-reset: 1767269400", "", "permanent"},
	{"GitHub/GraphQL", 200, "x-ratelimit-remaining: 0|x-ratelimit-reset: 1767268830", `{"errors":[{"type":"RATE_LIMITED"}]}`, "throttled 30s"},
	{"GitHub/GraphQL with null data", 200, "", `{"data":null,"errors":[{"type":"RATE_LIMIT","code":"graphql_rate_limit"}]}`, "throttled"},
	{"GitHub/GraphQL secondary limit", 200, "", `{"errors":[{"message":"You have exceeded a secondary rate limit"}]}`, "throttled 1m0s"},
	{"GitHub/GraphQL partly executed", 200, "", `{"errors":[{"type":"RATE_LIMITED"}],"data":{"a":{"id":1},"b":null}}`, "success"},
	{"Shopify/GraphQL executed with an empty result", 200, "", `{"data":{"a":{"userErrors":[]},"b":null},"errors":[{"extensions":{"code":"THROTTLED"}}]}`, "success"},
	{"GitHub/GraphQL other error", 200, "", `{"errors":[{"type":"NOT_FOUND"}]}`, "success"},

	{"Shopify/REST", 429, "Retry-After: 4.0|X-Shopify-Shop-Api-Call-Limit: 40/40", "", "throttled 4s"},
	{"Shopify/GraphQL", 200, "", shopifyThrottled, "throttled 4s"},
	{"Shopify/GraphQL with 429", 429, "", shopifyThrottled, "throttled 4s"},
	{"Shopify/query above the limit", 200, "", `{"errors":[{"extensions":{"code":"MAX_COST_EXCEEDED"}}]}`, "success"},

	{"Discord/body", 429, "X-RateLimit-Remaining: 9|X-RateLimit-Reset-After: 64.57", `{"retry_after":1336.57,"global":false}`, "throttled 22m17s"},
	{"Discord/reset after", 429, "X-RateLimit-Remaining: 0|X-RateLimit-Reset-After: 1.25|X-RateLimit-Reset: 1767268899.5", "", "throttled 2s"},
	{"Discord/fractional reset", 429, "X-RateLimit-Remaining: 0|X-RateLimit-Reset: 1767268803.123", "", "throttled 4s"},

	{"Slack/header", 429, "Retry-After: 30", `{"ok":false,"error":"ratelimited"}`, "throttled 30s"},
	{"Slack/body", 429, "", `{"retry_after":2,"ok":false,"error":"rate_limited"}`, "throttled 2s"},
	{"Slack/status 200", 200, "", `{"ok":false,"error":"ratelimited"}`, "throttled"},
	{"Slack/weak ETag", 200, `ETag: W/"1"`, `{"ok":false,"error":"ratelimited"}`, "throttled"},
	{"file/ETag", 200, `ETag: "1"`, `{"ok":false,"error":"ratelimited"}`, "success"},
	{"file/date", 200, "Last-Modified: Thu, 01 Jan 2026 00:00:00 GMT", `{"errors":[{"type":"RATE_LIMITED"}]}`, "success"},
	{"Slack/other error", 200, "", `{"ok":false,"error":"channel_not_found"}`, "success"},

	{"Stripe/rate", 429, "Stripe-Rate-Limited-Reason: global-rate", errorCode("rate_limit"), "throttled"},
	{"Stripe/object lock", 429, "", errorCode("lock_timeout"), "transient"},

	{"IETF/draft 6", 429, "RateLimit-Remaining: 0|RateLimit-Reset: 30", "", "throttled 30s"},
	{"IETF/draft 7", 429, "RateLimit: limit=100, remaining=0, reset=5", "", "throttled 5s"},
	{"IETF/draft 8", 429, `RateLimit: "default";r=0;t=50`, "", "throttled 50s"},
	{"IETF/draft 12", 429, `RateLimit: "default";a=0;w=40`, "", "throttled 40s"},
	{"IETF/several policies", 429, `RateLimit: "day";r=7;t=9000|RateLimit: "minute";r=0;t=12;pk=:cHs=:`, "", "throttled 12s"},
	{"IETF/nothing exhausted", 429, `RateLimit: "default";r=3;t=50`, "", "throttled"},

	{"any/hyphenated names and Unix milliseconds", 429, "X-Rate-Limit-Remaining: 0|X-Rate-Limit-Reset: 1767268811000", "", "throttled 11s"},
	{"any/fraction", 429, "Retry-After: 1.5", "", "throttled 2s"},
	{"any/at once", 429, "Retry-After: 0", "", "throttled 0s"},
	{"any/HTML", 429, "", "<html>slow down</html>", "throttled"},
	{"llama.cpp/loading", 503, "", `{"error":{"code":503,"message":"Loading model","type":"unavailable_error"}}`, "throttled"},
	{"Ollama/full queue", 503, "", `{"error":"server busy, please try again.  maximum pending requests exceeded"}`, "throttled"},
	{"any/503 with a wait", 503, "Retry-After: 9", "", "throttled 9s"},
	{"any/500", 500, "X-RateLimit-Remaining: 0|X-RateLimit-Reset: 60", "", "transient"},
	{"any/500 with a wait", 500, "Retry-After: 9", "", "transient 9s"},
	{"any/408", 408, "", "", "transient"},
	{"any/425", 425, "", "", "transient"},
	{"any/202 with a wait", 202, "Retry-After: 9", "", "success"},
	{"any/redirect", 302, "", "", "success"},
}

func TestProviderForms(t *testing.T) {
	for _, f := range providerForms {
		t.Run(f.name, func(t *testing.T) {
			h := header(f.header)
			if got := describe(ratelimit.Response(f.status, h, []byte(f.body), now)); got != f.want {
				t.Errorf("got %q, want %q", got, f.want)
			}
			// A client that sets Accept-Encoding gets the target's compressed bytes.
			var compressed bytes.Buffer
			w := gzip.NewWriter(&compressed)
			_, _ = w.Write([]byte(f.body))
			_ = w.Close()
			h.Set("Content-Encoding", "gzip")
			if got := describe(ratelimit.Response(f.status, h, compressed.Bytes(), now)); got != f.want {
				t.Errorf("compressed: got %q, want %q", got, f.want)
			}
		})
	}
}

func FuzzResponse(f *testing.F) {
	for _, form := range providerForms {
		f.Add(form.status, form.header, []byte(form.body))
	}
	f.Fuzz(func(t *testing.T, status int, fields string, body []byte) {
		w := ratelimit.Response(status, header(fields), body, now).Wait
		if w.Wait < 0 || !w.OK && w.Wait != 0 || len(w.Raw) > 128 || !utf8.ValidString(w.Raw) {
			t.Errorf("got %+v", w)
		}
	})
}

func anthropicCode(code string) string {
	return `{"error":{"type":"rate_limit_error","details":{"error_code":"` + code + `"}}}`
}
