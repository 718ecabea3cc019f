package api

import (
	"net/http"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/userlimit"
)

// checkCodexSocket responds to Codex's handshake for the Responses API with 426. Codex then uses HTTP, where the node can pace each
// call. Other clients have no such fallback, and neither have Codex's other sockets.
func checkCodexSocket(r *http.Request) error {
	opensResponses := httpcopy.IsWebSocket(r.Header) && strings.HasSuffix(r.URL.Path, "/responses")
	if opensResponses && isCodex(r.Header) {
		return &statusError{http.StatusUpgradeRequired, "the route serves Codex over HTTP, so that it can pace each call"}
	}
	return nil
}

// statusForAgent returns the status of a rejection. Codex and opencode silently wait out the Retry-After of a 429, which for
// tokens_per_day takes hours. Both print the message of a 402 and stop. statusForAgent removes Retry-After from a 402's header.
func statusForAgent(header http.Header, r *http.Request, status int, limitReason string) int {
	if limitReason != userlimit.ReasonTokensPerDay {
		return status
	}
	if isCodex(r.Header) || strings.HasPrefix(r.UserAgent(), "opencode/") {
		header.Del("Retry-After")
		return http.StatusPaymentRequired
	}
	return status
}

// isCodex recognizes Codex by the name of its front end, such as codex_exec, codex-tui or "Codex Desktop". An editor that embeds
// Codex sends its own name, but keeps Codex's metadata.
func isCodex(h http.Header) bool {
	return strings.HasPrefix(strings.ToLower(h.Get("Originator")), "codex") || h.Get("X-Codex-Turn-Metadata") != ""
}
