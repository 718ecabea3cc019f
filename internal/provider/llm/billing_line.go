package llm

import (
	"bytes"
	"regexp"
	"slices"
)

// billingLine starts a block of Claude Code's system prompt that changes with each request. Most servers keep it out of their caches.
const billingLine = `"x-anthropic-billing-header:`

var billingValues = regexp.MustCompile(`^[\w =;.:/+-]*`)

// WithoutBillingValues removes the changing part of Claude Code's billing line, for a server that would take it for the start of a new
// prompt. It does not modify body.
func WithoutBillingValues(body []byte) []byte {
	before, rest, found := bytes.Cut(body, []byte(billingLine))
	if !found || bytes.HasSuffix(before, []byte(`\`)) { // a message quotes such a line
		return body
	}
	return slices.Concat(before, []byte(billingLine), rest[len(billingValues.Find(rest)):])
}
