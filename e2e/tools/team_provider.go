package main

import (
	"bytes"
	"cmp"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

// note is the text of note.txt. A request has it only after a tool call.
const note = "the-text-of-the-note"

// teamProvider serves every host while an agent runs. It is the team's provider for the requests with the team's API key.
type teamProvider struct {
	agent         agent
	apiKey, token string

	mu       sync.Mutex
	executed int64
	leaks    []string // the addresses that got the user's token
}

func (p *teamProvider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body) // the simulator rejects a part
	r.Body = io.NopCloser(bytes.NewReader(body))
	p.mu.Lock()
	defer p.mu.Unlock()
	if strings.Contains(fmt.Sprint(r.URL, r.Header, string(body)), p.token) {
		p.leaks = append(p.leaks, r.Host+r.URL.Path)
	}
	format := p.agent.format
	modelInPath, isCall := format.Match(r.URL.Path)
	if !isCall || r.Host != p.agent.host {
		http.NotFound(w, r)
		return
	}
	var request struct{ Model string }
	_ = json.Unmarshal(body, &request) // the simulator reports the error
	text := "A title"
	switch {
	case bytes.Contains(body, []byte(note)):
		text = reply
	case bytes.Contains(body, fmt.Appendf(nil, `"name":%q`, p.agent.readNote.name)):
		format = toolCallFormat{format, p.agent.readNote}
	}
	model := &llmsim.Model{Generate: func(c *llmsim.Call) {
		p.executed++
		c.ID, c.Text, c.InputTokens, c.OutputTokens = rand.Text(), []string{text}, inputTokens, outputTokens
	}}
	server := llmsim.Server{Format: format, APIKey: p.apiKey, Models: map[string]*llmsim.Model{cmp.Or(modelInPath, request.Model): model}}
	server.ServeHTTP(w, r)
}

// totals returns the tokens that the provider has charged, and the leaks.
func (p *teamProvider) totals() (tokens int64, leaks []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.executed * (inputTokens + outputTokens), p.leaks
}
