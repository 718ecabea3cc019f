package openai_test

import (
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const apiKey, model = "test-key", "test-model"

// serveModel serves OpenAI's chat completions at provider.test until the test ends.
func serveModel(t *testing.T, f *nodetest.Fleet, m *llmsim.Model) *http.Server {
	t.Helper()
	listener, err := f.Net.Machine("provider.test").Process().Listen(t.Context(), "tcp", ":80")
	if err != nil {
		t.Fatal(err)
	}
	handler := &llmsim.Server{Format: llmsim.OpenAI{}, APIKey: apiKey, Models: map[string]*llmsim.Model{model: m}}
	server := &http.Server{Handler: handler, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	return server
}

// provider has a limit on requests and one on tokens. A request counts as its prompt plus its max_completion_tokens. A rejected request
// counts against the limit on requests.
type provider struct {
	llmsim.Model
	server *http.Server
	quota  *llmsim.Quota

	mu       sync.Mutex
	admitted []admission
}

type admission struct {
	at     time.Time
	tokens int
}

func serveProvider(t *testing.T, f *nodetest.Fleet) *provider {
	t.Helper()
	p := &provider{quota: &llmsim.Quota{
		Style: llmsim.OpenAI{}, Requests: llmsim.PerMinute(requestsPerMinute), Tokens: llmsim.PerMinute(tokensPerMinute), ChargeRejected: true,
	}}
	p.Limiter, p.Generate = llmsim.LimiterFunc(p.admit), generate
	p.server = serveModel(t, f, &p.Model)
	return p
}

func (p *provider) admit(c *llmsim.Call) *llmsim.Rejection {
	p.mu.Lock()
	defer p.mu.Unlock()
	c.InputTokens = len(c.Prompt) * 10 / 36 // 3.6 bytes a token, so that the node's estimate is not exact
	if rejection := p.quota.Admit(c); rejection != nil {
		rejection.Header.Del("Retry-After-Ms") // whole seconds must suffice
		return rejection
	}
	p.admitted = append(p.admitted, admission{time.Now(), c.InputTokens + c.MaxTokens})
	return nil
}

// generate responds with the first word of the prompt, one letter at a time, and reports three quarters of the allowed tokens as used.
func generate(c *llmsim.Call) {
	const firstToken, perToken = 300 * time.Millisecond, 15 * time.Millisecond
	word, _, _ := strings.Cut(c.Prompt, " ")
	c.Text = strings.Split(word, "")
	c.OutputTokens = c.MaxTokens * 3 / 4
	c.Delay, c.Generation = firstToken, time.Duration(c.OutputTokens)*perToken
	c.Gzip = !c.Stream
}

func (p *provider) attempts() int { return p.Counts().Executed + p.Counts().Rejected }

// sustainedUse returns the part of the token limit that was used between the first half minute and the last admission. It leaves
// out the start, where a full bucket allows more than the limit.
func (p *provider) sustainedUse() float64 {
	from, to := p.admitted[0].at.Add(30*time.Second), p.admitted[len(p.admitted)-1].at
	tokens := 0
	for _, a := range p.admitted {
		if a.at.After(from) {
			tokens += a.tokens
		}
	}
	return float64(tokens) / to.Sub(from).Minutes() / tokensPerMinute
}
