package llmsim

import (
	"net/http"
	"time"
)

// Groq is the Format and the LimitStyle of Groq's chat completions, which are OpenAI's at another path.
type Groq struct{ OpenAI }

// Match implements Format.
func (Groq) Match(path string) (string, bool) { return "", path == "/openai/v1/chat/completions" }

// report omits the requests, because Groq reports only their limit per day.
func (g Groq) report(h http.Header, q *Quota) {
	g.OpenAI.report(h, q)
	for _, name := range []string{"Limit", "Remaining", "Reset"} {
		h.Del("X-Ratelimit-" + name + "-Requests")
	}
}

func (g Groq) reject(c *Call, q *Quota, wait time.Duration) *Rejection {
	rejection := g.OpenAI.reject(c, q, wait)
	rejection.Header.Del("Retry-After-Ms")
	return rejection
}
