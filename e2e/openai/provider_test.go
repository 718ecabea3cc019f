package openai_test

import (
	"compress/gzip"
	"encoding/json"
	"fmt"
	"io"
	"math"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"
)

// bucket is one limit of the provider: a token bucket that holds one minute's limit and starts full.
type bucket struct {
	name    string
	limit   float64
	used    float64
	updated time.Time
}

func (b *bucket) refill() {
	b.used, b.updated = max(b.used-time.Since(b.updated).Minutes()*b.limit, 0), time.Now()
}

// timeFor returns how long the bucket takes to refill an amount.
func (b *bucket) timeFor(amount float64) time.Duration {
	return time.Duration(math.Ceil(max(amount, 0)/b.limit*60_000)) * time.Millisecond
}

// provider simulates OpenAI's chat completions with a limit on requests and one on tokens. A request counts as its prompt plus
// its max_completion_tokens. A rejected request counts against the limit on requests.
type provider struct {
	server *http.Server

	mu               sync.Mutex // guards the fields below
	requests, tokens bucket
	attempts         int
	throttled        int
	admitted         []admission
}

type admission struct {
	at     time.Time
	tokens float64
}

func newProvider(requestsPerMinute, tokensPerMinute float64) *provider {
	return &provider{requests: bucket{name: "requests", limit: requestsPerMinute}, tokens: bucket{name: "tokens", limit: tokensPerMinute}}
}

// admit counts a request if both limits allow it, and sets the rate-limit headers.
func (p *provider) admit(h http.Header, tokens float64) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.requests.refill()
	p.tokens.refill()
	p.attempts++
	wait := max(p.requests.timeFor(p.requests.used+1-p.requests.limit), p.tokens.timeFor(p.tokens.used+tokens-p.tokens.limit))
	p.requests.used = min(p.requests.used+1, p.requests.limit)
	if wait > 0 {
		p.throttled++
		h.Set("Retry-After", strconv.Itoa(int(math.Ceil(wait.Seconds()))))
	} else {
		p.tokens.used += tokens
		p.admitted = append(p.admitted, admission{time.Now(), tokens})
	}
	for _, b := range []*bucket{&p.requests, &p.tokens} {
		h.Set("X-Ratelimit-Limit-"+b.name, strconv.Itoa(int(b.limit)))
		h.Set("X-Ratelimit-Remaining-"+b.name, strconv.Itoa(int(b.limit-b.used)))
		h.Set("X-Ratelimit-Reset-"+b.name, b.timeFor(b.used).String())
	}
	return wait == 0
}

// chatRequest is the part of a request that the provider reads.
type chatRequest struct {
	Messages      []struct{ Content string }
	MaxTokens     int `json:"max_completion_tokens"`
	Stream        bool
	StreamOptions struct {
		IncludeUsage bool `json:"include_usage"`
	} `json:"stream_options"`
}

// The model's speed.
const (
	firstToken = 300 * time.Millisecond
	perToken   = 15 * time.Millisecond
)

// ServeHTTP responds with the first word of the prompt, and reports three quarters of the allowed tokens as generated.
func (p *provider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var c chatRequest
	if err := json.NewDecoder(r.Body).Decode(&c); err != nil || r.URL.Path != "/v1/chat/completions" || len(c.Messages) != 1 {
		http.Error(w, "bad request", http.StatusBadRequest)
		return
	}
	prompt := c.Messages[0].Content
	input, output := len(prompt)*10/36, c.MaxTokens*3/4 // 3.6 bytes a token, so that the node's estimate is not exact
	w.Header().Set("Content-Type", "application/json")
	if !p.admit(w.Header(), float64(input+c.MaxTokens)) {
		w.WriteHeader(http.StatusTooManyRequests)
		_, _ = io.WriteString(w, `{"error":{"message":"Rate limit reached.","type":"tokens","code":"rate_limit_exceeded"}}`)
		return
	}
	word, _, _ := strings.Cut(prompt, " ")
	usage := fmt.Sprintf(`"usage":{"prompt_tokens":%d,"completion_tokens":%d,"total_tokens":%d}`, input, output, input+output)
	time.Sleep(firstToken)
	if c.Stream {
		c.stream(w, word, usage, time.Duration(output)*perToken)
		return
	}
	time.Sleep(time.Duration(output) * perToken)
	var body io.Writer = w
	if strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		w.Header().Set("Content-Encoding", "gzip")
		zipped := gzip.NewWriter(w)
		defer func() { _ = zipped.Close() }() // the client checks the response
		body = zipped
	}
	_, _ = fmt.Fprintf(body, `{"object":"chat.completion","choices":[{"message":{"role":"assistant","content":%q}}],%s}`, word, usage)
}

// stream sends the word one letter at a time.
func (c *chatRequest) stream(w http.ResponseWriter, word, usage string, took time.Duration) {
	w.Header().Set("Content-Type", "text/event-stream")
	send := func(data string) {
		_, _ = io.WriteString(w, "data: "+data+"\n\n") // the client checks the response
		_ = http.NewResponseController(w).Flush()
	}
	for _, letter := range word {
		send(`{"object":"chat.completion.chunk","choices":[{"delta":{"content":"` + string(letter) + `"}}]}`)
		time.Sleep(took / time.Duration(len(word)))
	}
	if c.StreamOptions.IncludeUsage {
		send(`{"object":"chat.completion.chunk","choices":[],` + usage + `}`)
	}
	send("[DONE]")
}

// sustainedUse returns the part of the token limit that was used between the first half minute and the last admission. It leaves
// out the start, where a full bucket allows more than the limit.
func (p *provider) sustainedUse() float64 {
	from, to := p.admitted[0].at.Add(30*time.Second), p.admitted[len(p.admitted)-1].at
	var tokens float64
	for _, a := range p.admitted {
		if a.at.After(from) {
			tokens += a.tokens
		}
	}
	return tokens / to.Sub(from).Minutes() / p.tokens.limit
}
