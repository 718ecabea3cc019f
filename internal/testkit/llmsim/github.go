package llmsim

import (
	"net/http"
	"time"
)

// GitHub is the Format and the LimitStyle of GitHub's list of issues. The name of a repository of the owner "example" takes the place of
// the model, and the text is the title of its only issue. The limit on requests must be a Window.
type GitHub struct{}

// Match implements Format.
func (GitHub) Match(path string) (string, bool) {
	return matchModel(`^/repos/example/(.+)/issues$`, path)
}

// Body implements Format.
func (GitHub) Body(c *Call) string { return `[{"id":1,"number":1,"title":` + quote(c.Text...) + `}]` }

// Events implements Format. GitHub does not stream, so it returns the plain response.
func (g GitHub) Events(c *Call) []string { return []string{g.Body(c)} }

func (GitHub) report(h http.Header, q *Quota) {
	h.Set("X-Ratelimit-Limit", whole(q.Requests.size))
	h.Set("X-Ratelimit-Remaining", whole(q.Requests.left))
	h.Set("X-Ratelimit-Used", whole(q.Requests.size-q.Requests.left))
	h.Set("X-Ratelimit-Reset", roundUp(q.Requests.end.Sub(time.Unix(0, 0)), time.Second))
	h.Set("X-Ratelimit-Resource", "core")
}

func (g GitHub) reject(*Call, *Quota, time.Duration) *Rejection { return g.Exhausted() }

// Exhausted returns the rejection for an exhausted limit, without the rate-limit headers.
func (GitHub) Exhausted() *Rejection {
	return &Rejection{Status: http.StatusForbidden, Body: `{"message":"API rate limit exceeded for user ID 1.","status":"403"}`}
}
