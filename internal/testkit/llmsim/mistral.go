package llmsim

import (
	"net/http"
	"time"
)

// Mistral is the Format and the LimitStyle of Mistral's chat completions. The format is OpenAI's. A rejection states no wait.
type Mistral struct{ OpenAI }

func (Mistral) report(h http.Header, q *Quota) {
	for name, l := range map[string]Limit{"Req": q.Requests, "Tokens": q.Tokens} {
		h.Set("X-Ratelimit-Limit-"+name+"-Minute", whole(l.size))
		h.Set("X-Ratelimit-Remaining-"+name+"-Minute", whole(l.left))
	}
}

func (Mistral) reject(*Call, *Quota, time.Duration) *Rejection {
	return &Rejection{Body: `{"object":"error","message":"Rate limit exceeded","type":"rate_limited","param":null,"code":"1300"}`}
}
