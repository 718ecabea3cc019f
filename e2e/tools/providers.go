package main

import (
	"crypto/rand"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

// Every successful call gets the same reply and usage.
const (
	reply        = "Hello there"
	inputTokens  = 8
	outputTokens = 2
)

// An account may make requestsPerMinute calls. At its first call, other programs have left it only burst of them.
const (
	requestsPerMinute = 60
	burst             = 4
)

// commonVariables hold an API key in every run, as they do for many users. A tool may send the wrong one.
var commonVariables = []string{"OPENAI_API_KEY", "ANTHROPIC_API_KEY"}

// A delivery is an API key that a host has received. The key is named by its variable.
type delivery struct{ host, variable string }

// An account is one API key at one provider. Each run has its own.
type account struct {
	api    api
	server llmsim.Server
	model  llmsim.Model
	// keys are the user's API keys by variable. Those that the api does not name are for other providers, and are valid nowhere.
	keys map[string]string

	mu         sync.Mutex
	deliveries []delivery
}

func newAccount(a api) *account {
	// The quota starts with the first call, so that it does not refill while a tool loads.
	quota := sync.OnceValue(func() *llmsim.Quota {
		requests := llmsim.PerMinute(requestsPerMinute).Spent(requestsPerMinute - burst)
		return &llmsim.Quota{Style: a.style, Requests: requests, Tokens: llmsim.PerMinute(10_000_000)}
	})
	acc := &account{api: a}
	acc.model.Limiter = llmsim.LimiterFunc(func(c *llmsim.Call) *llmsim.Rejection { return quota().Admit(c) })
	acc.model.Generate = func(c *llmsim.Call) {
		c.Text = strings.SplitAfter(reply, " ")
		c.InputTokens, c.OutputTokens, c.Generation = inputTokens, outputTokens, 200*time.Millisecond
	}
	acc.server = llmsim.Server{Format: a.format, APIKey: rand.Text(), Models: map[string]*llmsim.Model{a.model: &acc.model}}
	acc.keys = make(map[string]string)
	for _, name := range commonVariables {
		acc.keys[name] = rand.Text()
	}
	for _, name := range a.variables {
		acc.keys[name] = acc.server.APIKey
	}
	return acc
}

// noteKeys records the account's API keys that a request has in its URL or in any header.
func (a *account) noteKeys(r *http.Request) {
	text := fmt.Sprint(r.URL, r.Header)
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, name := range slices.Concat(a.api.variables[:1], commonVariables) {
		if d := (delivery{r.Host, name}); strings.Contains(text, a.keys[name]) && !slices.Contains(a.deliveries, d) {
			a.deliveries = append(a.deliveries, d)
		}
	}
}

func (a *account) delivered() []delivery {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.deliveries)
}

func (a *account) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	switch {
	case r.Header.Get("Upgrade") == "":
		http.StripPrefix(a.api.prefix, &a.server).ServeHTTP(w, r)
	case a.api.sockets:
		a.server.ServeResponsesSocket(w, r)
	default:
		w.WriteHeader(http.StatusUpgradeRequired) // Codex then falls back to HTTP
	}
}

// providers serves all accounts. It is safe for concurrent use.
type providers struct {
	mu       sync.Mutex
	accounts []*account

	team atomic.Pointer[teamProvider] // replaces the accounts once it is set
}

func (p *providers) open(a api) *account {
	p.mu.Lock()
	defer p.mu.Unlock()
	acc := newAccount(a)
	p.accounts = append(p.accounts, acc)
	return acc
}

// find returns the account whose API key the request has, or nil. An API key is valid only at its provider's host.
// Every account notes its API keys in the request.
func (p *providers) find(r *http.Request) (found *account) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, a := range p.accounts {
		a.noteKeys(r)
		if r.Host == a.api.host && strings.Contains(llmsim.Credentials(r), a.server.APIKey) {
			found = a
		}
	}
	return found
}

func (p *providers) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if team := p.team.Load(); team != nil {
		team.ServeHTTP(w, r)
		return
	}
	a := p.find(r)
	if a == nil {
		http.Error(w, "unknown API key at "+r.Host, http.StatusUnauthorized)
		return
	}
	a.ServeHTTP(w, r)
}
