package via

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"net/url"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/llm"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxResource limits the name of a resource, in bytes.
const maxResource = 256

// inspect sets the fields of a request that depend on its body.
func (r *Route) inspect(q *job.Request) {
	e := llm.Estimate(q.Method, q.URL, q.Body)
	resource := cmp.Or(e.Model, "/"+collection(strings.TrimPrefix(q.URL, r.URL)))
	q.Resource = strings.ToValidUTF8(resource[:min(len(resource), maxResource)], "?") + account(q)
	q.Tokens = &job.Tokens{Input: e.Input, MaxOutput: e.MaxOutput}
}

// account returns a hash of what selects a request's account at the target besides its API key, or "" if nothing does: the query
// parameter "key", and headers such as GitLab's Private-Token or OpenAI-Project.
func account(q *job.Request) string {
	var parts []string
	if _, query, ok := strings.Cut(q.URL, "?"); ok {
		values, _ := url.ParseQuery(query) // the parameters that can be parsed are enough
		parts = values["key"]
	}
	for _, h := range q.Headers {
		if strings.HasSuffix(h.Name, "-Token") || h.Name == "Openai-Project" || h.Name == "Openai-Organization" {
			parts = append(parts, h.Value)
		}
	}
	if parts == nil {
		return ""
	}
	sum := sha256.Sum256([]byte(strings.Join(parts, "\n")))
	return " " + hex.EncodeToString(sum[:8])
}

// collection returns the first segment of a path that is no version, ID or "api". GitHub, for example, has separate limits for
// search and graphql under the same header names. A limit that spans several collections is learned by each of them.
func collection(path string) string {
	path, _, _ = strings.Cut(path, "?")
	for segment := range strings.SplitSeq(path, "/") {
		if segment != "" && segment != "api" && !strings.ContainsAny(segment, "0123456789") {
			return segment
		}
	}
	return ""
}
