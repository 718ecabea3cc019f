// Package modelapi reads what a load balancer must know from the requests and responses of model APIs: which models a server
// has, which stored objects a request names, and whether another server may succeed where one refused. It matches forms and
// never hosts, so it also works through gateways and for servers that imitate a provider. It does no I/O of its own.
package modelapi

import (
	"bytes"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
)

// Refusal is the reason why a backend executed nothing of a request that another backend may serve.
type Refusal uint8

// The refusals.
const (
	// NoRefusal is every other response, including a rate limit and a 404 for an unknown path.
	NoRefusal Refusal = iota
	// UnknownModel means that the backend does not have the model, or that the API key may not use it.
	UnknownModel
	// UnknownID means that the backend does not have a stored object that the request names.
	UnknownID
	// BadKey means that the API key is missing, wrong or revoked.
	BadKey
	// NoCredit means that the account has no credit, or has reached its spend limit.
	NoCredit
	// UnknownEndpoint means that the backend lacks a part of the API. RefusalOf does not return it, because it depends on the request;
	// see Endpoint and LacksEndpoint.
	UnknownEndpoint
	// OverLimit means that the request alone exceeds a limit of the account.
	OverLimit
	// Unexplained is an error for which the request or the backend may be the cause. RefusalOf does not return it; see MayDiffer.
	Unexplained
)

// NeedsComparison reports whether only the responses to other requests can show which of them the backend refuses.
func (r Refusal) NeedsComparison() bool { return r == OverLimit || r == Unexplained }

// maxErrorBody is how many decoded bytes of an error are parsed.
const maxErrorBody = 64 << 10

// form is one way to state a refusal: an error with one of the codes, or with a message that matches.
type form struct {
	refusal Refusal
	codes   []string
	message *regexp.Regexp
}

// storedObject matches the providers' words for the objects that have IDs.
const storedObject = `(previous )?(response|interaction|conversation|item|file|upload|(message )?batch|vector[ _]?store|container|` +
	`cached ?content|thread|assistant|video|fine[- ]tune)`

// forms lists the refusals after which a call may also go to an expensive backend or another region. The first match wins. A new
// provider needs no form: any other error is compared between backends (MayDiffer), and a 404 shows a missing endpoint (LacksEndpoint).
var forms = []form{
	// The API key is valid, and lacks the permission for one endpoint.
	{NoRefusal, []string{"missing_scope"}, startsWith(`you have insufficient permissions`, `the principal .* lacks the required data action`)},
	{
		UnknownModel,
		strings.Fields(`model_not_found model_decommissioned model_not_available unknown_model invalid_model DeploymentNotFound
			model_permission_blocked_org model_permission_blocked_project
			key_model_access_denied team_model_access_denied user_model_access_denied org_model_access_denied`),
		startsWith(`(the )?model:? \S+ (does not exist|(is |was )?not found)`, `model (not exist|not found)`,
			`(unknown|invalid) model(:|$)`, `(\S+ )?invalid model name passed in`, `\S+ is not a valid model ID`,
			`models/\S+ is not found`, `publisher model \S+ (was )?not found`, `the supported API model names are `,
			`(API )?(key|team|user) not allowed to access model`),
	},
	{
		UnknownID,
		[]string{"previous_response_not_found", "invalid_encrypted_content"},
		startsWith(storedObject+`s?( with id)? \S+ (was )?not found`, storedObject+` not found(:| \()`,
			`no such `+storedObject, `no `+storedObject+` found with id`,
			`could not find `+storedObject, `invalid .previous_response_id.\.$`, `you do not have permission to access the file `),
	},
	{
		NoCredit,
		strings.Fields(`insufficient_quota billing_hard_limit_reached billing_not_active billing_error budget_exceeded blocked_api_access
			BILLING_DISABLED`),
		startsWith(`your credit balance is too low`, `you have reached your specified (workspace )?API usage limits`, `key limit exceeded`,
			`budget has been exceeded`),
	},
	{
		BadKey,
		strings.Fields(`invalid_api_key account_deactivated organization_restricted expired_key API_KEY_INVALID CONSUMER_SUSPENDED`),
		startsWith(`API key (not valid|expired)`, `your API key was reported as leaked`, `this organization has been disabled`,
			`incorrect API key provided`),
	},
}

// startsWith matches a message that starts with one of the expressions, after the prefix that LiteLLM adds. A match elsewhere
// could be the prompt, which validation errors quote.
func startsWith(exprs ...string) *regexp.Regexp {
	const gateway = `(litellm\.\w+: |\w+Exception( \w+)? - |Authentication Error, |\d{3}: |\{'error': ')*`
	return regexp.MustCompile(`(?i)^` + gateway + `(` + strings.Join(exprs, "|") + `)`)
}

// RefusalOf classifies a response. body is as received, in its content coding, and may be nil.
func RefusalOf(status int, h http.Header, body []byte) Refusal {
	switch status {
	case http.StatusPaymentRequired:
		return NoCredit
	case http.StatusTooManyRequests:
		return exhaustion(h, body)
	case http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusUnprocessableEntity:
	default:
		return NoRefusal
	}
	e := parseError(h, body)
	for _, f := range forms {
		if e.hasCode(f.codes...) || slices.ContainsFunc(e.messages, f.message.MatchString) {
			return f.refusal
		}
	}
	if status == http.StatusUnauthorized {
		return BadKey
	}
	return NoRefusal
}

// exhaustion classifies a 429. Only one that no wait would fix is a refusal.
func exhaustion(h http.Header, body []byte) Refusal {
	e := parseError(h, body)
	switch {
	case e.hasCode("budget_exceeded"):
		return NoCredit
	case !ratelimit.Response(http.StatusTooManyRequests, h, body, time.Time{}).Exhausted:
		return NoRefusal
	case e.mentions("Request too large"):
		return OverLimit
	case e.zeroQuota || e.mentions("limit: 0"): // Gemini's free tier excludes some models
		return UnknownModel
	}
	return NoCredit
}

// apiError holds the parts of an error body, wherever the provider nests them.
type apiError struct {
	codes, messages []string
	zeroQuota       bool
}

func parseError(h http.Header, body []byte) apiError {
	content := decode(h, body, maxErrorBody)
	var e apiError
	var value any
	if json.Unmarshal(content, &value, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true)) == nil {
		e.collect("", value)
	}
	return e
}

func (e *apiError) collect(name string, value any) {
	switch v := value.(type) {
	case []any:
		for _, element := range v {
			e.collect(name, element)
		}
	case map[string]any:
		if !slices.Contains([]string{"", "error", "detail", "details", "violations"}, name) {
			return
		}
		for inner, member := range v {
			e.collect(inner, member)
		}
	case string:
		switch name {
		case "code", "type", "reason":
			e.codes = append(e.codes, v)
		case "message", "error", "detail":
			e.messages = append(e.messages, v)
		case "quotaValue":
			e.zeroQuota = e.zeroQuota || v == "0"
		}
	}
}

func (e *apiError) hasCode(codes ...string) bool {
	return slices.ContainsFunc(e.codes, func(code string) bool { return slices.Contains(codes, code) })
}

func (e *apiError) mentions(text string) bool {
	return slices.ContainsFunc(e.messages, func(message string) bool { return strings.Contains(message, text) })
}

// decode returns as much of a body's content as can be decoded, up to limit bytes.
func decode(h http.Header, body []byte, limit int) []byte {
	codings := contentcoding.Of(h)
	if codings == nil {
		return body[:min(len(body), limit)]
	}
	var content bytes.Buffer
	_, _ = contentcoding.Decode(&content, body, codings, int64(limit))
	return content.Bytes()
}
