package routing

import (
	"bytes"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/models/isolation/mark"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// IsPlain reports whether a request addresses no model API. content is its decoded body, or nil if that cannot be decoded.
func (r *Route) IsPlain(q *job.Request, content []byte) bool {
	switch m := r.match(q); {
	case m == modelapi.NoMatch:
		return true
	case m == modelapi.ModelPath:
		return false
	case len(content) == 0 && len(q.Body) > 0:
		return m == modelapi.UnknownPath
	default:
		return !modelapi.MatchBody(m, q.URL, content)
	}
}

// MayAddressModel returns false if a request is plain whatever its body.
func (r *Route) MayAddressModel(q *job.Request) bool { return r.match(q) != modelapi.NoMatch }

// MayListModels reports whether a GET may ask for a model list, which shows whether the servers have one.
func (r *Route) MayListModels(q *job.Request) bool { return r.matchHead(q) == modelapi.ModelPath }

// match decides from a request's head. A site's own chat page often sends a body like a model call's to a path such as
// /api/chat. From a browser, that is plain unless its URL has a version or a provider's path, the route has API keys or
// users, or the backend lists models. With replay, the path alone never makes a model call. The request must also come
// from a model SDK outside a browser or have Idempotency-Key or respond-async, or the route must have API keys, quotas,
// users or the URL of a model API.
func (r *Route) match(q *job.Request) modelapi.Match {
	switch m := r.matchHead(q); {
	case m == modelapi.NoMatch, m != modelapi.ModelPath && !r.isFromOwnPage(q), r.assumesModels(q), !r.mayBeSite(q):
		return m
	case m == modelapi.ModelPath && q.Method == http.MethodPost: // the body decides
		return modelapi.CommonPath
	}
	return modelapi.NoMatch
}

// isFromOwnPage reports whether a browser seems to call a site's own API. A chat page sends the same body as a model's client.
func (r *Route) isFromOwnPage(q *job.Request) bool {
	return isBrowser(q) && !r.HasKeys && !r.RestrictsUsers() && !r.traits.versioned && !modelapi.HasVersion(q.URL)
}

// assumesModels reports whether a request is a model call whatever its path.
func (r *Route) assumesModels(q *job.Request) bool {
	return r.traits.onlyModels || q.BatchLine != nil || slices.ContainsFunc(q.Headers, isFromSDK) ||
		r.IsolatesByDefault() && mark.On(q) && r.hasProviderPath(q)
}

func (r *Route) matchHead(q *job.Request) modelapi.Match {
	if r.PlainHTTP || r.Replay && r.isSiteRequest(q) {
		return modelapi.NoMatch
	}
	if r.assumesModels(q) {
		return modelapi.ModelPath
	}
	m := modelapi.MatchURL(q.Method, q.URL, r.traits.versioned)
	if m != modelapi.UnknownPath {
		return m
	}
	if contentType, _ := q.Header("Content-Type"); !strings.HasPrefix(contentType, "application/json") {
		return modelapi.NoMatch
	}
	return m
}

// isSiteRequest reports whether only its path could make a request to a route with replay a model call. A page may use an SDK for its
// site's own API.
func (r *Route) isSiteRequest(q *job.Request) bool {
	hasModelSetting := r.traits.onlyModels || r.traits.versioned || r.traits.hasQuota || r.HasKeys || r.RestrictsUsers()
	_, hasOrigin := q.Header("Origin") // Firefox lets an SDK replace User-Agent
	return q.Attached && atPort(q) && !hasModelSetting && (hasOrigin || isBrowser(q) || !r.assumesModels(q))
}

// mayBeSite reports whether a request's path says nothing about its API: an application may have /api/v1/files too.
func (r *Route) mayBeSite(q *job.Request) bool {
	return atPort(q) && (r.listsModels == nil || !r.listsModels(r.Pool))
}

// FollowModelLists lets the route ask whether the servers of its pool have listed models. It must be called before the route is in use.
func (r *Route) FollowModelLists(listsModels func(pool string) bool) { r.listsModels = listsModels }

func isFromSDK(h job.Header) bool { return modelapi.FromSDK(h.Name, h.Value) }

// apiTraits is what the settings of a route show about its API.
type apiTraits struct {
	// onlyModels is set if the route leads to a known provider, or has a setting that only a model API can use. No call is then plain,
	// so that a client cannot avoid a limit on tokens by disguising a call.
	onlyModels bool
	versioned  bool // the URL of a backend has the API's version
	hasQuota   bool // a backend has rpm
}

// AssumeModels records that the route's target has a limit on tokens. It must be called before the route is in use.
func (r *Route) AssumeModels() { r.traits.onlyModels = true }

// traitsWith returns the traits of the route, given the backends of its pool.
func (r *Route) traitsWith(backends []Backend) apiTraits {
	t := apiTraits{onlyModels: r.LocalBatches || r.Isolates() || isProvider(r.URL)}
	for _, u := range r.Users {
		hasTokenLimit := u.TPM != nil || u.TokensPerDay != nil
		t.onlyModels = t.onlyModels || hasTokenLimit
	}
	for _, b := range backends {
		hasModelSetting := b.Models != nil || b.TPM > 0
		t.onlyModels = t.onlyModels || hasModelSetting || isProvider(b.URL)
		t.hasQuota = t.hasQuota || b.RPM > 0
		t.versioned = t.versioned || modelapi.HasVersion(b.URL)
	}
	return t
}

func isProvider(baseURL string) bool {
	u, err := url.Parse(baseURL)
	return err == nil && u.Port() == catalog.OllamaPort || IsHosted(baseURL)
}

// IsHosted reports whether a URL is at the host of a known model provider.
func IsHosted(baseURL string) bool {
	u, err := url.Parse(baseURL)
	if err != nil {
		return false
	}
	_, known := catalog.AtHost(strings.ToLower(u.Hostname()))
	return known
}

// isGitFetch reports whether a request is the step of a clone or a fetch for which the server builds a pack. content is its body, or nil.
func isGitFetch(q *job.Request, content []byte) bool {
	const start = 64
	return IsUploadPack(q) && !bytes.Contains(content[:min(len(content), start)], []byte("command=ls-refs"))
}

// IsUploadPack reports whether a request is for the endpoint from which Git fetches.
func IsUploadPack(q *job.Request) bool { return strings.HasSuffix(q.URL, "/git-upload-pack") }
