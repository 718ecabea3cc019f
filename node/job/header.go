package job

import (
	"net/textproto"
	"strings"
)

// Header is one header of the request to the target. Name keeps the client's spelling.
type Header struct {
	Name  string `cbor:"1,keyasint"`
	Value string `cbor:"2,keyasint"`
}

// Header returns the value of the named header and whether it is present. The name is not case-sensitive.
func (r *Request) Header(name string) (string, bool) {
	for _, h := range r.Headers {
		if strings.EqualFold(h.Name, name) {
			return h.Value, true
		}
	}
	return "", false
}

// Shown returns the request's headers for display, with secret values redacted.
func (r *Request) Shown() map[string]string { return shownHeaders(r.OwnHeaders()) }

func shownHeaders(list []Header) map[string]string {
	shown := make(map[string]string, len(list))
	for _, h := range list {
		shown[h.Name] = h.shown()
	}
	return shown
}

func (h Header) shown() string {
	if Secret(h.Name) {
		return Redacted
	}
	return RedactURL(h.Value) // such as a Referer
}

func canonical(name string) string { return textproto.CanonicalMIMEHeaderKey(name) }
