package main

import (
	"cmp"
	"fmt"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

const (
	apiKey = "test-key"
	// reply is the text of every successful response, and of every page of a list.
	reply = "Hello there"
)

// An api is a provider's API.
type api struct {
	name   string
	base   string // the path that the SDK's base URL must include
	format llmsim.Format
	style  llmsim.LimitStyle
}

var (
	openAI    = api{"openai", "/v1", llmsim.OpenAI{}, llmsim.OpenAI{}}
	responses = api{"openai", "/v1", llmsim.OpenAIResponses{}, llmsim.OpenAI{}}
	anthropic = api{"anthropic", "", llmsim.Anthropic{}, llmsim.Anthropic{}}
	gemini    = api{"gemini", "", llmsim.Gemini{}, llmsim.Gemini{}}
	gitHub    = api{"github", "", llmsim.GitHub{}, llmsim.GitHub{}}
)

// A model serves the calls of one group.
type model struct {
	llmsim.Model
	group
	gzip     bool
	quota    *llmsim.Quota
	measured atomic.Bool // false during the calls that make the key a used one
}

// newProvider returns the provider for one run, with a model for each of the workload's groups.
func newProvider(w workload) (*llmsim.Server, []*model) {
	server := &llmsim.Server{Format: w.client.api.format, APIKey: apiKey, Models: map[string]*llmsim.Model{}, InBand: w.inBand}
	var models []*model
	for _, g := range w.groups {
		m := &model{group: g, gzip: w.gzip, quota: g.newQuota(w.client.api.style)}
		m.Limiter, m.Generate = llmsim.LimiterFunc(m.admit), m.generate
		server.Models[g.model] = &m.Model
		models = append(models, m)
	}
	return server, models
}

func (g group) newQuota(style llmsim.LimitStyle) *llmsim.Quota {
	requests := llmsim.PerMinute(g.requests)
	if g.window > 0 {
		requests = llmsim.Window(g.requests, g.window, g.reset)
	}
	return &llmsim.Quota{Style: style, Requests: requests.Spent(g.spent), Tokens: llmsim.PerMinute(cmp.Or(g.tokens, 2_000_000))}
}

// measure starts counting. It returns the earliest time at which the quota lets each of the group's calls start.
func (m *model) measure() []time.Duration {
	m.measured.Store(true)
	m.ResetCounts()
	starts := make([]time.Duration, m.calls)
	for i := range starts {
		starts[i] = m.quota.Wait((i+1)*max(m.pages, 1), (i+1)*m.maxTokens)
	}
	return starts
}

func (m *model) admit(c *llmsim.Call) *llmsim.Rejection {
	if m.rejection != nil && m.measured.Load() {
		return m.rejection.Rejection
	}
	return m.quota.Admit(c)
}

func (m *model) generate(c *llmsim.Call) {
	c.Text = []string{"Hello", " there"}
	if m.distinct {
		c.Text = append(c.Text, words(c.Prompt)...)
	}
	c.InputTokens, c.OutputTokens, c.Generation, c.Gzip = 8, m.maxTokens, m.latency, m.gzip
	r := c.Request
	if page, _ := strconv.Atoi(cmp.Or(r.URL.Query().Get("page"), "1")); page < m.pages {
		c.Header.Set("Link", fmt.Sprintf(`<http://%s%s?page=%d>; rel="next"`, r.Host, r.URL.Path, page+1))
	}
}
