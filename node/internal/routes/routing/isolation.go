package routing

import (
	"bytes"
	"cmp"
	"net/url"
	"path"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/internal/provider/objects"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Isolates reports whether isolate_users is true.
func (r *Route) Isolates() bool { return r.IsolateUsers != nil && *r.IsolateUsers }

// IsolatesByDefault reports whether the route has API keys and no isolate_users. It then isolates the calls that user
// tokens make to a model provider's API.
func (r *Route) IsolatesByDefault() bool { return r.IsolateUsers == nil && r.HasKeys && !r.PlainHTTP }

// AccountScopes returns the names under which the routes with API keys record the owners of objects.
func (routes Table) AccountScopes() (scopes []string) {
	for _, r := range routes {
		if scope := cmp.Or(r.Pool, r.Name); r.HasKeys && !slices.Contains(scopes, scope) {
			scopes = append(scopes, scope)
		}
	}
	return scopes
}

// AddressesProvider reports whether a call is one that the route would isolate by default.
func (r *Route) AddressesProvider(q *job.Request, decoding *contentcoding.Limiter) bool {
	if r.hasProviderPath(q) {
		return true
	}
	op := objects.OperationOf(q.Method, q.URL)
	if op.Action == objects.Manage {
		return false
	}
	encoding, _ := q.Header("Content-Encoding")
	content, release := decoding.Content(q.Body, encoding)
	defer release()
	// Other APIs have /messages too, and JSON escapes could make a model call look like theirs. The check harms neither.
	isMessage := op.Kind == "messages" && bytes.HasPrefix(bytes.TrimSpace(content), []byte("{"))
	return isMessage || !r.IsPlain(q, content)
}

// hasProviderPath is AddressesProvider for what no header or body can disguise. It also tries the path as a tolerant
// server would read it.
func (r *Route) hasProviderPath(q *job.Request) bool {
	if r.traits.onlyModels || r.listsModels != nil && r.listsModels(r.Pool) {
		return true
	}
	matches := func(u string) bool { return modelapi.MatchURL(q.Method, u, r.traits.versioned) == modelapi.ModelPath }
	if matches(q.URL) {
		return true
	}
	escaped, _, _ := strings.Cut(q.URL, "?")
	decoded, _ := url.PathUnescape(escaped) // the server has rejected an invalid path
	decoded = path.Clean(decoded)
	return matches(decoded) || matches(strings.ToLower(decoded))
}
