package job

import (
	"bytes"
	"encoding/json/jsontext"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// HeaderChanges are the headers that a redrive sets in the new job. Each replaces the header of the same name, if there is one.
type HeaderChanges struct {
	Headers, WebhookHeaders []Header
}

// ParseHeaderChanges reads the body of a redrive, which may be empty. Every error is a fault of kind Invalid.
func ParseHeaderChanges(body []byte) (c HeaderChanges, err error) {
	if len(bytes.TrimSpace(body)) == 0 {
		return c, nil
	}
	err = eachMember(body, func(name string, v jsontext.Value) (err error) {
		switch {
		case name != "headers" && name != "webhook_headers":
			return fault.New(fault.Invalid,
				`the body of a redrive may have only "headers" and "webhook_headers", and a filter belongs in the query string; got %.64q`, name)
		case v.Kind() == 'n':
		case name == "headers":
			c.Headers, err = headersValue(name, v)
		default:
			c.WebhookHeaders, err = headersValue(name, v)
		}
		return err
	})
	if err != nil {
		return c, err
	}
	sortHeaders(c.Headers)
	sortHeaders(c.WebhookHeaders)
	if err := checkHeaders("headers", c.Headers); err != nil {
		return c, err
	}
	return c, checkWebhookHeaders(c.WebhookHeaders)
}

// Empty reports whether c changes nothing.
func (c HeaderChanges) Empty() bool { return len(c.Headers)+len(c.WebhookHeaders) == 0 }

// Apply sets the headers in r, without writing to the slices that r may share. A request without a webhook gets no webhook headers.
// Every error is a fault of kind Invalid.
func (c HeaderChanges) Apply(r *Request) error {
	r.Headers = replaceHeaders(r.Headers, c.Headers)
	if r.WebhookURL != "" {
		r.WebhookHeaders = replaceHeaders(r.WebhookHeaders, c.WebhookHeaders)
	}
	if n := max(len(r.OwnHeaders()), len(r.WebhookHeaders)); n > maxHeaders {
		return fault.New(fault.Invalid, "headers must be at most %d together with those of the job, got %d", maxHeaders, n)
	}
	return nil
}

// AppliedTo reports whether Apply would leave r as it is.
func (c HeaderChanges) AppliedTo(r *Request) bool {
	return hasHeaders(r.Headers, c.Headers) && (r.WebhookURL == "" || hasHeaders(r.WebhookHeaders, c.WebhookHeaders))
}

func hasHeaders(all, some []Header) bool {
	return !slices.ContainsFunc(some, func(c Header) bool {
		same := func(h Header) bool { return strings.EqualFold(c.Name, h.Name) && c.Value == h.Value }
		return !slices.ContainsFunc(all, same)
	})
}

func replaceHeaders(old, changes []Header) []Header {
	kept := slices.DeleteFunc(slices.Clone(old), func(h Header) bool {
		return slices.ContainsFunc(changes, func(c Header) bool { return strings.EqualFold(c.Name, h.Name) })
	})
	kept = append(kept, changes...)
	sortHeaders(kept)
	return kept
}
