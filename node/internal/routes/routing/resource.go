package routing

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"slices"
	"strings"

	"github.com/cespare/xxhash/v2"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/internal/wire/callclass"
	"github.com/aquifer-fleet/aquifer/internal/wire/mcpwire"
	"github.com/aquifer-fleet/aquifer/internal/wire/sigv4"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/fairtree"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// maxResource limits the name of a resource, in bytes.
const maxResource = 256

// The least sizes of callclass.Medium and callclass.Large.
const mediumTokens, largeTokens = 2_000, 16_000

// Inspect returns the job.Call of a request. content is its decoded body, of which the result keeps no part. session is the result
// of SessionOf. tenantHints reports whether the target addresses hints to tenants.
func (r *Route) Inspect(q *job.Request, content []byte, session string, tenantHints bool) *job.Call {
	var e llm.Request
	plain := r.IsPlain(q, content)
	if !plain {
		e = llm.Estimate(q.Method, q.URL, content)
	}
	resource := cmp.Or(e.Resource(), "/"+collection(strings.TrimPrefix(q.URL, r.URL)))
	model := e.Model
	unmetered := !plain && model == ""
	if unmetered && r.Pool != "" { // a backend refuses each model on its own
		model = modelapi.UnmeteredModel(q.URL, content)
		resource = strings.TrimSpace(resource + " " + model)
	}
	c := &job.Call{Resource: storable(resource), Class: callclass.Small, InputTokens: e.Input, MaxOutputTokens: e.MaxOutput}
	c.Plain, c.ExactPath, c.RouteQueue = plain, r.PlainHTTP, r.ownQueues
	if plain && q.Relayed {
		r.inspectPlain(c, q, content)
	}
	c.AtPort = q.Web && atPort(q)
	c.Navigation = c.AtPort && isNavigation(q)
	c.Browser = c.Navigation || c.AtPort && isBrowser(q)
	hash, hasCredential := "", true
	if !r.HasKeys { // else all clients use the backends' accounts
		hash, hasCredential = account(q)
	}
	c.Resource += hash
	c.UserQuota = c.AtPort && !hasCredential
	if c.Subject != 0 && hasCredential && !isBrowser(q) {
		c.URL.OrderScope = xxhash.Sum64String(resource)
	}
	if q.Attached && !c.AtPort { // a reader of its response must present the credentials, which the job lacks
		c.Credentials = string(CredentialsOf(q))
	}
	if r.Pool != "" {
		c.Affinity, c.Model = affinityOf(q.UserID, session, e), storable(model)
	} else if strings.HasPrefix(model, "/") {
		c.Model = storable(model)
	}
	switch tokens := e.Input + e.MaxOutput; {
	case tenantHints:
		c.Class = callclass.Tenant
	case !q.Relayed:
		c.Class = callclass.Async
	case tokens >= largeTokens:
		c.Class = callclass.Large
	case tokens >= mediumTokens:
		c.Class = callclass.Medium
	}
	return c
}

// inspectPlain describes the plain call of a waiting client.
func (r *Route) inspectPlain(c *job.Call, q *job.Request, content []byte) {
	subject, operation := subjectOf(q, content)
	c.Subject, c.Computes = subject, isGitFetch(q, content)
	c.URL = kinds.Parse(q.Method, strings.TrimPrefix(q.URL, r.URL), subject)
	c.URL.Operation = operation
	if c.Computes {
		c.URL = kinds.GitFetch(c.URL, bytes.Contains(content, []byte("have ")))
	}
	for _, h := range q.Headers {
		if isCookie(h) {
			c.Cookies = string(fairtree.Cookies(c.Cookies).Add(h.Value))
		}
	}
}

// MarkCrossed adapts the result of Inspect for a call from another region. That region has seen the header that names the conversation.
func MarkCrossed(c *job.Call, affinity uint64, spilled bool) {
	c.Crossed, c.Spilled, c.Affinity = true, spilled, affinity
	if spilled && c.Class != callclass.Tenant {
		c.Class = callclass.Spilled
	}
}

func storable(resource string) string {
	return strings.ToValidUTF8(resource[:min(len(resource), maxResource)], "?")
}

// Labels returns a short hash of the API key and the account of an inspected request, and its model or else its path. key is ""
// if the request has neither. Without an account, the default user ID has the same digits. A site's visitors without a
// credential all have the path "/".
func Labels(q *job.Request) (key, model string) {
	if q.Call.UserQuota {
		return "", "/"
	}
	acct, _ := account(q)
	if secret := sigv4.Identity(apiKeyOf(q)) + acct; secret != "" {
		sum := sha256.Sum256([]byte(secret))
		key = hex.EncodeToString(sum[:4])
	}
	return key, strings.Clone(strings.TrimSuffix(q.Call.Resource, acct))
}

// ModelOf returns the model that a route's call names, or "" if it names none. c may be nil.
func ModelOf(c *job.Call) string {
	switch {
	case c == nil:
		return ""
	case c.Model != "" || strings.HasPrefix(c.Resource, "/"):
		return c.Model
	}
	model, _, _ := strings.Cut(c.Resource, " ") // the service tier and the account may follow
	return model
}

// account returns a hash of what selects a request's account at the target besides its API key, or "" if nothing does: a project,
// organization or workspace, and any other credential in the headers or the query of a request without an API key. A session
// selects no account. hasCredential ignores cookies, because strangers may have the same ones, such as a choice of language.
func account(q *job.Request) (hash string, hasCredential bool) {
	if UsesBackendKeys(q) {
		return "", true
	}
	var parts []string
	keyHeaders := catalog.APIKeyHeaders()
	keyless := !slices.ContainsFunc(q.Headers, func(h job.Header) bool { return slices.Contains(keyHeaders[:], h.Name) })
	hasCredential = !keyless
	for _, h := range q.Headers {
		if (keyless && identifiesClient(h.Name, q.PoolID != "")) || SelectsAccount(h.Name) {
			parts = append(parts, h.Value)
			hasCredential = hasCredential || !isCookie(h) && h.Name != subprotocolsHeader
		}
	}
	if _, query, ok := strings.Cut(q.URL, "?"); ok && keyless {
		for parameter := range strings.SplitSeq(query, "&") {
			if name, _, _ := strings.Cut(parameter, "="); job.Secret(name) && !mcpwire.IsSessionParameter(name) {
				parts, hasCredential = append(parts, parameter), true
			}
		}
	}
	if parts == nil {
		return "", hasCredential
	}
	sum := sha256.Sum256([]byte(strings.Join(parts, "\n")))
	return " " + hex.EncodeToString(sum[:8]), hasCredential
}

// isNonce reports whether a header is named like a credential, but differs with each call.
func isNonce(name string) bool { return name == "Idempotency-Key" || name == "Sec-Websocket-Key" }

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

// identifiesClient reports whether a header is a secret that outlasts one request and one conversation.
func identifiesClient(header string, pooled bool) bool {
	if pooled && slices.Contains(sessionHeaders[:], header) {
		return false
	}
	return header != mcpwire.SessionHeader && !isNonce(header) && job.Secret(header)
}
