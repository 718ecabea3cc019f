// Package sdkerror defines the body of the errors that a node itself returns on a named route.
//
// The form is the one that the OpenAI and Anthropic APIs have in common. The node's usual form has a string as its error field, and
// for such a body the OpenAI SDK for Go returns a JSON error without the response's status.
package sdkerror

// Body is the JSON body of an error response.
type Body struct {
	Type  string `json:"type"`
	Error Detail `json:"error"`
}

// Detail describes the error.
type Detail struct {
	// Type distinguishes the node's errors from the target's.
	Type string `json:"type"`
	// Code is a limit reason or an error class, if the error has one.
	Code    string `json:"code,omitempty"`
	Message string `json:"message"`
	// MaybeExecuted reports that the target may have executed the request.
	MaybeExecuted bool `json:"maybe_executed,omitempty"`
}

// New returns the body for d, whose Type it sets.
func New(d Detail) Body {
	d.Type = "aquifer_error"
	return Body{Type: "error", Error: d}
}
