package job

import (
	"encoding/base64"
	"unicode/utf8"
)

// EncodingBase64 is the body_encoding of a body that is not UTF-8. A text body has no body_encoding.
const EncodingBase64 = "base64"

// Text encodes a body for a JSON string. It returns UTF-8 text unchanged, and anything else in standard base64 with the encoding
// EncodingBase64. If cut is set, body is a prefix of a longer body, and an incomplete last character is left out of the text.
func Text(body []byte, cut bool) (text, encoding string) {
	if whole, ok := AsText(body, cut); ok {
		return string(whole), ""
	}
	return base64.StdEncoding.EncodeToString(body), EncodingBase64
}

// AsText returns the part of body that Text shows as text, without a copy. It reports false if Text uses base64.
func AsText(body []byte, cut bool) (text []byte, ok bool) {
	if cut {
		body = body[:len(body)-partialRuneLen(body)]
	}
	return body, utf8.Valid(body)
}

// Shown is the JSON form of a response body, shared by the API, events and webhooks.
type Shown struct {
	Body          string `json:"body"`
	BodyEncoding  string `json:"body_encoding,omitzero"`  // see Text
	BodyTruncated bool   `json:"body_truncated,omitzero"` // Body is only a prefix of the response body
}

// Show returns the JSON form of the response body, or the zero Shown if r is nil. If r.Body is truncated, the caller may pass the
// complete body as payload. Otherwise payload is nil.
func (r *Result) Show(payload []byte) Shown {
	if r == nil {
		return Shown{}
	}
	body, cut := r.Body, r.Truncated || r.Partial
	if payload != nil {
		body, cut = payload, r.Partial
	}
	text, encoding := Text(body, cut)
	return Shown{Body: text, BodyEncoding: encoding, BodyTruncated: cut}
}

// ResponseStatus returns the HTTP status of the response that ended the job, or 0 if there was none.
func (s State) ResponseStatus() int {
	if s.Result == nil {
		return 0
	}
	return s.Result.Status
}

// partialRuneLen returns the length of the incomplete UTF-8 character at the end of b, or 0 if there is none.
func partialRuneLen(b []byte) int {
	for n := 1; n < utf8.UTFMax && n <= len(b); n++ {
		if tail := b[len(b)-n:]; utf8.RuneStart(tail[0]) {
			if utf8.FullRune(tail) {
				return 0
			}
			return n
		}
	}
	return 0
}
