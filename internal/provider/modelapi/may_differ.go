package modelapi

import (
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
)

// aboutContent matches the words with which providers refuse a prompt for what it says. Sending that prompt on would count against a
// second account. A wrong match only keeps the call from a second backend.
var aboutContent = regexp.MustCompile(`(?i)content[ _-]?(filter|policy|management|exists risk)|moderation|flagged|guardrail|` +
	`usage (polic|guideline)|safety[ _](system|check|filter)|inappropriate|data_?inspection|prohibited|sensitive (content|information)|` +
	`invalid_prompt|policy_?violation`)

// MayDiffer reports whether another backend may serve a model call that got this response: it is an error that a backend gives for
// its own reasons as well as for a wrong request, and nothing was executed. backendKey is false if the backend got the client's own
// API key, whose refusal is the client's matter.
func MayDiffer(status int, h http.Header, body []byte, backendKey bool) bool {
	switch status {
	case http.StatusUnauthorized, http.StatusPaymentRequired, http.StatusForbidden:
		fromProxy := status == http.StatusForbidden && strings.HasPrefix(h.Get("Content-Type"), "text/html")
		if !backendKey && !fromProxy {
			return false
		}
	case http.StatusBadRequest, http.StatusNotFound, http.StatusRequestEntityTooLarge, http.StatusUnprocessableEntity:
	default:
		return false
	}
	if ratelimit.Response(status, h, body, time.Time{}).Class == ratelimit.Throttled || reportsUsage(h, body) {
		return false
	}
	e := parseError(h, body)
	return !slices.ContainsFunc(e.codes, aboutContent.MatchString) && !slices.ContainsFunc(e.messages, aboutContent.MatchString)
}

func reportsUsage(h http.Header, body []byte) bool {
	content := llm.NewInspector(h, false)
	defer content.Close()
	content.Add(body, true)
	u, ok := content.Usage()
	return ok && u.Input+u.Output > 0
}

// Summary returns the status of an error and its codes, such as "400 Arrearage". It omits the message, which may quote the prompt.
func Summary(status int, h http.Header, body []byte) string {
	const maxBytes = 100
	codes := parseError(h, body).codes
	slices.Sort(codes)
	text := strings.Join(append([]string{strconv.Itoa(status)}, slices.Compact(codes)...), " ")
	return text[:min(len(text), maxBytes)]
}
