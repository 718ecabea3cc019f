// Package keymask removes a backend's API key from its responses, because some servers quote the request that they reject.
//
// Asterisks of the same length replace the key, so that Content-Length and offsets stay valid.
package keymask

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// minLength is the length below which a key is not masked. Such a key is a placeholder like "EMPTY", which ordinary text contains.
const minLength = 8

// Mask holds the spellings of one API key.
type Mask []string

// New returns the Mask of an API key, which may start with a scheme.
func New(key string) Mask {
	key = key[strings.LastIndexByte(key, ' ')+1:]
	if len(key) < minLength {
		return nil
	}
	return slices.Compact(Mask{strings.ReplaceAll(key, "/", `\/`), key, url.QueryEscape(key)})
}

// Protect masks the key in the response and in the error of a call, before the call's Observe sees the response. It asks for an
// uncompressed response, and may change c.Headers in place.
func (m Mask) Protect(c *dispatch.Call) {
	if m == nil {
		return
	}
	for i, h := range c.Headers {
		if h.Name == "Accept-Encoding" {
			c.Headers[i] = job.Header{Name: h.Name, Value: "identity"}
		}
	}
	observe := c.Observe
	c.Observe = func(resp *http.Response) {
		m.inResponse(resp)
		if observe != nil {
			observe(resp)
		}
	}
	c.MaskError = m.inError
}

func (m Mask) inText(text string) string {
	for _, key := range m {
		if strings.Contains(text, key) {
			text = strings.ReplaceAll(text, key, strings.Repeat("*", len(key)))
		}
	}
	return text
}

func (m Mask) inHeader(h http.Header) {
	for _, values := range h {
		for i, value := range values {
			values[i] = m.inText(value)
		}
	}
}

// inResponse decodes a body that is compressed although the call has not asked for that.
func (m Mask) inResponse(resp *http.Response) {
	m.inHeader(resp.Header)
	if resp.Body == http.NoBody {
		return
	}
	b := &body{ReadCloser: resp.Body, mask: m, resp: resp}
	if codings := contentcoding.Of(resp.Header); codings != nil {
		b.ReadCloser = &decodedBody{ReadCloser: resp.Body, codings: codings}
		resp.Header.Del("Content-Encoding")
		resp.Header.Del("Content-Length")
		resp.ContentLength = -1
	}
	resp.Body = b
}

// inError masks an error that quotes a malformed response.
func (m Mask) inError(err error) error {
	if text := m.inText(err.Error()); text != err.Error() {
		return &maskedError{text, err}
	}
	return err
}

type maskedError struct {
	text string
	err  error
}

// Error returns the masked text.
func (e *maskedError) Error() string { return e.text }

// Unwrap returns the original error, from which callers take the cause.
func (e *maskedError) Unwrap() error { return e.err }
