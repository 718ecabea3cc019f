package main

import (
	"cmp"
	"compress/gzip"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"
)

const apiKey = "test-key"

// A provider simulates an API for one run, and so for one API key. Each model has its own quota.
type provider struct {
	dialect *dialect
	gzip    bool

	mu     sync.Mutex
	models map[string]*model
}

type model struct {
	group
	quota    *quota
	measured bool // false during the calls that make the key a used one
	counts
}

// counts are the provider's observations of one model.
type counts struct {
	executed int // requests that were charged
	rejected int // rate-limit responses
	aborted  int // requests that were charged, and whose connection closed before the response ended
}

func newProvider(w workload) *provider {
	p := &provider{dialect: w.client.dialect, gzip: w.gzip, models: map[string]*model{}}
	for _, g := range w.groups {
		p.models[g.model] = &model{group: g, quota: newQuota(g, time.Now())}
	}
	return p
}

// measure starts counting. It returns the earliest time at which the quota lets each of the group's calls start.
func (p *provider) measure(g group) []time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	m := p.models[g.model]
	m.measured, m.counts = true, counts{}
	m.quota.advance(time.Now())
	starts := make([]time.Duration, g.calls)
	for i := range starts {
		starts[i] = m.quota.wait((i+1)*max(g.pages, 1), (i+1)*g.maxTokens)
	}
	return starts
}

func (p *provider) counts(g group) counts {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.models[g.model].counts
}

func (p *provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var body struct {
		Model               string                     `json:"model"`
		Stream              bool                       `json:"stream"`
		MaxTokens           int                        `json:"max_tokens"`
		MaxCompletionTokens int                        `json:"max_completion_tokens"`
		Messages            []struct{ Content string } `json:"messages"`
	}
	raw, err := io.ReadAll(r.Body)
	if err == nil && len(raw) > 0 {
		err = json.Unmarshal(raw, &body)
	}
	match := p.dialect.path.FindStringSubmatch(r.URL.Path)
	if err != nil || match == nil || !strings.Contains(r.Header.Get("Authorization")+r.Header.Get("X-Api-Key")+r.Header.Get("X-Goog-Api-Key"), apiKey) {
		http.Error(w, fmt.Sprintf("bad path, key or body: %s, %v", r.URL.Path, err), http.StatusBadRequest)
		return
	}
	m := p.models[cmp.Or(match[1], body.Model)]
	if m == nil {
		http.Error(w, "unknown model", http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	tokens := cmp.Or(body.MaxTokens, body.MaxCompletionTokens)
	if rejected := p.admit(w.Header(), m, tokens); rejected != nil {
		maps.Copy(w.Header(), rejected.header)
		w.WriteHeader(p.dialect.rejectionStatus)
		fmt.Fprint(w, rejected.body)
		return
	}
	if page, _ := strconv.Atoi(cmp.Or(r.URL.Query().Get("page"), "1")); page < m.pages {
		w.Header().Set("Link", fmt.Sprintf(`<http://%s%s?page=%d>; rel="next"`, r.Host, r.URL.Path, page+1))
	}
	parts := []string{p.dialect.plain}
	if body.Stream || r.URL.Query().Get("alt") == "sse" {
		w.Header().Set("Content-Type", "text/event-stream")
		parts = p.dialect.events
	}
	if m.distinct {
		parts = withWords(parts, words(body.Messages[0].Content))
	}
	if p.gzip { // every SDK accepts it
		w.Header().Set("Content-Encoding", "gzip")
		z := gzip.NewWriter(w)
		defer z.Close()
		w = gzipWriter{w, z}
	}
	if !respond(r.Context(), w, parts, strings.NewReplacer("$MODEL", m.model, "$TOKENS", strconv.Itoa(m.maxTokens)), m.latency) {
		p.mu.Lock()
		m.aborted++
		p.mu.Unlock()
	}
}

// admit charges a request or rejects it, and sets the rate-limit headers. They show the quota as of the request's arrival.
func (p *provider) admit(h http.Header, m *model, tokens int) *rejection {
	p.mu.Lock()
	defer p.mu.Unlock()
	if m.measured && m.rejection != nil {
		m.rejected++
		return m.rejection
	}
	m.quota.advance(time.Now())
	wait := m.quota.take(tokens)
	p.dialect.report(h, m.quota)
	if wait == 0 {
		m.executed++
		return nil
	}
	m.rejected++
	return p.dialect.throttle(m, wait)
}

// respond spreads the parts of a response evenly over the latency. It reports whether the client stayed for all of them.
func respond(ctx context.Context, w http.ResponseWriter, parts []string, fields *strings.Replacer, latency time.Duration) bool {
	for _, part := range parts {
		if !sleep(ctx, latency/time.Duration(len(parts))) {
			return false
		}
		fmt.Fprint(w, fields.Replace(part))
		if len(parts) > 1 {
			_ = http.NewResponseController(w).Flush() // a closed connection ends ctx
		}
	}
	return true
}

// A gzipWriter compresses a response, and holds nothing back.
type gzipWriter struct {
	http.ResponseWriter
	z *gzip.Writer
}

func (w gzipWriter) Write(p []byte) (int, error) {
	n, err := w.z.Write(p)
	return n, cmp.Or(err, w.z.Flush())
}

func (w gzipWriter) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// sleep reports whether d passed before ctx ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-time.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
