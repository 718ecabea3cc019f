package node

import (
	"context"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// callers is a set of the clients in everyCaller.
type callers uint16

const (
	stranger callers = 1 << iota
	neighbor
	local

	strangerWithoutToken
	wrongToken
	scraper
	proxiedScraper
	localWithoutToken
	proxiedLocal
	user
	application
	operator

	trustedWithoutTokens = neighbor | local
	operators            = trustedWithoutTokens | operator
	debuggers            = operators | localWithoutToken
	applications         = operators | application
	usersAndOperators    = operators | user
	clients              = applications | user
	monitors             = applications | scraper
	anyone               = operator<<1 - 1
	needsNoToken         = anyone &^ stranger
)

type caller struct {
	is   callers
	name string
	// hasTokens says whether the node has tokens. It trusts 10.0.0.0/8 in both cases.
	hasTokens                    bool
	address, token, forwardedFor string
}

var everyCaller = []caller{
	{stranger, "a stranger who claims to be local", false, "192.0.2.1:1", adminToken, "127.0.0.1"},
	{neighbor, "a trusted network", false, "[::ffff:10.1.2.3]:1", "", "192.0.2.1"},
	{local, "loopback", false, "[::1]:1", "", ""},

	{strangerWithoutToken, "a stranger", true, "192.0.2.1:1", "", ""},
	{wrongToken, "a wrong token", true, "192.0.2.1:1", "wrong", ""},
	{scraper, "a trusted network", true, "10.1.2.3:1", "", ""},
	{proxiedScraper, "a proxy in a trusted network", true, "10.1.2.3:1", "", "10.1.2.4"},
	{localWithoutToken, "loopback", true, "127.0.0.1:1", "", ""},
	{proxiedLocal, "a proxy on loopback", true, "127.0.0.1:1", "", "192.0.2.1"},
	{user, "a user token", true, "192.0.2.1:1", adaToken, ""},
	{application, "an API token", true, "192.0.2.1:1", apiToken, ""},
	{operator, "an admin token", true, "192.0.2.1:1", adminToken, ""},
}

// endpoints names every endpoint of the API port, the adapters and the debug port, with who may call it.
var endpoints = []struct {
	served   callers
	patterns []string
}{
	// Probes, and what webhook receivers call.
	{anyone, []string{
		"GET /ready", "GET /.well-known/l8", "POST /l8/challenge", "GET /l8-spec",
	}},
	// Files that are the same at every node.
	{needsNoToken, []string{
		"GET /{$}", "GET /console/", "GET /openapi.json", "GET /.well-known/agent-card.json",
	}},
	// The names of hosts, members and models. Others get /health without them.
	{monitors, []string{
		"GET /health", "GET /metrics",
	}},
	// A user token is confined to its user, which the test in user_token_test.go checks.
	{clients, []string{
		"POST /jobs", "POST /jobs/batch", "POST /jobs/wait", "POST /proxy", "GET /jobs/{id}", "GET /jobs/{id}/response",
		"GET /jobs/{id}/stream", "POST /jobs/{id}/cancel", "POST /jobs/{id}/redrive", "DELETE /jobs/{id}",
		"POST /jobs/{id}/webhook/cancel", "POST /jobs/{id}/webhook/redrive", "GET /results", "GET /results/call",
		"GET /groups/{name}", "POST /groups/{name}/cancel",
		"GET /cluster/owner", "GET /websocket", "POST /websocket/messages", "/via/", "/v1/", "POST /mcp", "POST /{$}",
	}},
	// Without a user_id, these cover all users.
	{usersAndOperators, []string{
		"GET /jobs", "POST /jobs/cancel", "POST /jobs/redrive", "POST /webhooks/redrive", "GET /routes",
		"GET /usage", "GET /users", "GET /users/timeline", "GET /batches", "GET /batches/{id}", "GET /batches/{id}/results",
		"POST /batches/{id}/cancel", "DELETE /batches/{id}", "GET /files", "DELETE /files/{id}",
		"GET /websocket/sessions", "GET /websocket/transcript", "DELETE /jobs",
	}},
	{applications, []string{
		"GET /fleet", "GET /fleet/health", "GET /pools", "GET /regions", "GET /regions/{region}/drain", "GET /stats",
		"GET /stats/history", "GET /targets", "GET /targets/{host}", "DELETE /users/{id}",
	}},
	// A backup needs an admin token even on a node without tokens, which its handler checks.
	{operators, []string{
		"GET /backup", "GET /traffic", "POST /reload", "POST /fleet/reload", "DELETE /websocket/transcript",
		"DELETE /websocket/sessions",
		"POST /pools/{pool}/members", "DELETE /pools/{pool}/members/{member}", "POST /targets/{host}/pause",
		"POST /targets/{host}/resume", "PUT /targets/{host}/limits", "POST /cluster/forget/{node}",
		"GET /operations", "DELETE /operations/{id}",
		"POST /cluster/held/adopt", "POST /cluster/held/drop", "POST /cluster/takeover/{node}",
		"POST /regions/{region}/drain", "POST /regions/{region}/resume", "POST /regions/{region}/takeover",
	}},
	// The debug port.
	{debuggers, []string{
		"/debug/pprof/", "/debug/pprof/cmdline", "/debug/pprof/profile", "/debug/pprof/symbol", "/debug/pprof/trace",
	}},
	// A peer's signature opens every endpoint. These need one if the node has tokens.
	{trustedWithoutTokens, []string{
		"/internal/cluster/assent",
		"POST /internal/carry/cancel", "POST /internal/carry/order", "POST /internal/carry/slots",
		"/internal/handoff", "/internal/handoff/finished", "/internal/slot/", "/internal/via/", "GET /fleet/node",
		"GET /fleet/region", "GET /internal/cluster/duplicates/{id}", "GET /internal/jobs/redriven",
		"GET /internal/cluster/duplicates/{id}/payload",
		"GET /internal/replay", "GET /internal/streams/{id}", "POST /fleet/region/reload",
		"POST /internal/cluster/batches", "POST /internal/cluster/census", "POST /internal/cluster/departed",
		"POST /internal/cluster/digests", "POST /internal/cluster/duplicates", "POST /internal/cluster/keys",
		"POST /internal/cluster/finished", "POST /internal/cluster/tombstones",
		"POST /internal/state", "POST /internal/cluster/known-hosts", "POST /internal/cluster/leases",
		"POST /internal/cluster/object-owners", "POST /internal/cluster/pauses", "POST /internal/cluster/reach",
		"POST /internal/cluster/rebalance", "POST /internal/cluster/replication", "POST /internal/cluster/traffic",
		"POST /internal/reruns/{id}/redrive",
		"POST /internal/cluster/paused", "POST /internal/regions/paused", "POST /internal/targets/confirm",
		"POST /internal/cluster/usage", "POST /internal/cluster/user-loads", "POST /internal/cluster/users",
		"POST /internal/regions/users", "POST /internal/users/delete",
		"POST /internal/jobs/batch", "POST /internal/jobs/delete", "POST /internal/jobs/wait", "POST /internal/groups",
		"POST /internal/regions/check", "POST /internal/regions/key", "POST /internal/regions/keys",
		"POST /internal/regions/leases", "POST /internal/regions/senders", "POST /internal/regions/totals",
		"POST /internal/regions/nodes/{node}/{path...}", "POST /internal/regions/order",
		"POST /internal/regions/order/changes", "POST /internal/regions/pauses", "POST /internal/regions/status",
		"POST /internal/regions/takeover", "POST /internal/regions/user-loads", "POST /internal/revocations",
		"POST /internal/streams/{id}/cancel", "POST /internal/targets/override", "POST /internal/transcripts/move",
		"POST /internal/transcripts/search", "POST /internal/websocket/delete", "POST /internal/websocket/sessions",
		"POST /internal/transcripts/change", "POST /internal/transcripts/directory", "POST /internal/websocket/user",
	}},
}

// submissions lists the endpoints at which a stranger gets the 503 of a draining node.
var submissions = []string{"POST /jobs", "POST /jobs/batch", "POST /proxy"}

func TestWhoMayCallEachEndpoint(t *testing.T) {
	everyFeature := []string{
		"AQUIFER_TRUSTED_NETWORKS=10.0.0.0/8", "AQUIFER_REGION=a", "AQUIFER_REGIONS=b=http://127.0.0.1:1", "AQUIFER_WS_STORE=pebble",
		"AQUIFER_REPLICATION=valkey", "AQUIFER_REPLICATION_KEYS=" + strings.Repeat("k", 32),
		"AQUIFER_CLUSTER_PROVIDER=valkey", "AQUIFER_CLUSTER_MEMBERS=",
	}
	start := func(env ...string) *Node {
		return nodeWithAllRoutes(t, slices.Concat(everyFeature, env, []string{"AQUIFER_VALKEY_URL=" + valkeytest.Start(t).URL()})...)
	}
	nodes := map[bool]*Node{
		true:  start(),
		false: start("AQUIFER_API_TOKENS=", "AQUIFER_ADMIN_TOKENS=", "AQUIFER_USER_TOKENS="),
	}
	unlisted := make(map[string]bool)
	for _, n := range nodes {
		for _, pattern := range patternsOf(n) {
			unlisted[pattern] = true
		}
	}
	for _, group := range endpoints {
		for _, pattern := range group.patterns {
			if !unlisted[pattern] {
				t.Errorf("%s is no endpoint, or has two rows", pattern)
			}
			delete(unlisted, pattern)
			for _, c := range everyCaller {
				if n := nodes[c.hasTokens]; slices.Contains(patternsOf(n), pattern) { // a few need tokens
					c.check(t, n, pattern, group.served&c.is != 0)
				}
			}
		}
	}
	for pattern := range unlisted {
		t.Errorf("%s has no row that says who may call it", pattern)
	}
}

func patternsOf(n *Node) (patterns []string) {
	for _, rt := range slices.Concat(instanceOf(n).routes, instanceOf(n).debugRoutes) {
		patterns = append(patterns, rt.Pattern)
	}
	return patterns
}

var wildcard = regexp.MustCompile(`\{[^$}]*\}`)

// check calls an endpoint, and compares the outcome of its access check.
func (c caller) check(t *testing.T, n *Node, pattern string, wantServed bool) {
	t.Helper()
	method, path, ok := strings.Cut(pattern, " ")
	if !ok {
		method, path = http.MethodPost, pattern
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // a handler must not wait for a peer, or take a profile
	r := httptest.NewRequestWithContext(ctx, method, wildcard.ReplaceAllString(strings.TrimSuffix(path, "{$}"), "x"), http.NoBody)
	r.RemoteAddr = c.address
	r.Header.Set("X-Aqueduct-Token", c.token)
	if c.forwardedFor != "" {
		r.Header.Set("X-Forwarded-For", c.forwardedFor)
	}
	w, handler := httptest.NewRecorder(), n.Handler()
	if strings.HasPrefix(path, "/debug/") {
		handler = mux.New(instanceOf(n).debugRoutes)
	}
	serve(handler, w, r)

	body := w.Body.String()
	served := w.Header().Get("WWW-Authenticate") == "" && !strings.Contains(body, "this node has no tokens") &&
		!strings.Contains(body, `"names_hidden":true`)
	if served != wantServed {
		t.Errorf("%s from %s, at a node with tokens: %v: served is %v, with %d %.200s", pattern, c.name, c.hasTokens, served, w.Code, body)
	}
	if want := c.rejection(pattern); !served && w.Code != want {
		t.Errorf("%s from %s, at a node with tokens: %v: got %d, want %d", pattern, c.name, c.hasTokens, w.Code, want)
	}
}

// serve lets a handler abort its response, as a server does.
func serve(h http.Handler, w http.ResponseWriter, r *http.Request) {
	defer func() {
		if p := recover(); p != nil && p != any(http.ErrAbortHandler) {
			panic(p)
		}
	}()
	h.ServeHTTP(w, r)
}

// rejection returns the status that c gets at an endpoint that does not serve it.
func (c caller) rejection(pattern string) int {
	switch {
	case pattern == "GET /health":
		return http.StatusOK
	case c.is == stranger && slices.Contains(submissions, pattern):
		return http.StatusServiceUnavailable
	case c.is&(stranger|user|application|operator) != 0:
		return http.StatusForbidden
	default:
		return http.StatusUnauthorized
	}
}
