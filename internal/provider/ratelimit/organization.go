package ratelimit

import (
	"cmp"
	"net/http"
)

// Organization returns the organization whose limits a response of OpenAI or Anthropic reports, or "".
func Organization(h http.Header) string {
	return cmp.Or(h.Get("Openai-Organization"), h.Get("Anthropic-Organization-Id"))
}
