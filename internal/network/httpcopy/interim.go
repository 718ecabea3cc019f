package httpcopy

import (
	"context"
	"maps"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"sync"
)

// maxInterim bounds the interim responses of one request. An upload may report its progress in them.
const maxInterim = 64

// Interim passes the responses from 103 to 199 on to a client. 100 and 102 concern only one connection. It is safe for concurrent use, and
// a nil Interim passes nothing.
type Interim struct {
	skip func(name string) bool

	mu     sync.Mutex
	w      http.ResponseWriter // nil once stopped
	passed int
}

// NewInterim returns an Interim that omits the headers that skip selects. The caller must call Stop before it uses w again, because a
// transport may report a response after a canceled round trip has returned.
func NewInterim(w http.ResponseWriter, skip func(name string) bool) *Interim {
	return &Interim{w: w, skip: skip}
}

// Pass sends an interim response without the headers that are meant for the final one. It never fails.
func (i *Interim) Pass(status int, header textproto.MIMEHeader) error {
	if i == nil || status < http.StatusEarlyHints {
		return nil
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	if i.passed++; i.w == nil || i.passed > maxInterim {
		return nil
	}
	h := i.w.Header()
	final := maps.Clone(h)
	clear(h)
	Header(h, http.Header(header), i.skip)
	i.w.WriteHeader(status)
	clear(h)
	maps.Copy(h, final)
	return nil
}

// Trace returns a context whose requests call Pass.
func (i *Interim) Trace(ctx context.Context) context.Context {
	if i == nil {
		return ctx
	}
	return httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{Got1xxResponse: i.Pass})
}

// Began reports whether there has been an interim response. The request has then begun to run, and must not be sent again.
func (i *Interim) Began() bool {
	if i == nil {
		return false
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.passed > 0
}

// Stop makes Pass do nothing.
func (i *Interim) Stop() {
	if i == nil {
		return
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.w = nil
}
