package api

import (
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/alarm"
	"github.com/aquifer-fleet/aquifer/node/internal/route"
	"github.com/aquifer-fleet/aquifer/node/internal/via"
)

// handler serves the node's HTTP API. Its fields are immutable or safe for concurrent use.
type handler struct {
	Config
	metrics  *metrics
	failures *alarm.Alarm
	bodies   sync.Pool // of *[]byte, see request_body.go
	// redriving is a one-slot semaphore for redrives by filter, so that two of them do not rerun the same job.
	redriving chan struct{}
}

// endpoint serves a request and returns the status of its response.
type endpoint func(w http.ResponseWriter, r *http.Request) int

// New returns the handler of the node's HTTP API. The handler may serve requests before the node is ready.
func New(c Config) http.Handler { return route.NewMux(Routes(c)) }

// Routes returns the routes that New serves. Package node combines them with the routes of its features.
func Routes(c Config) []route.Route {
	if c.StreamLife == 0 {
		c.StreamLife = time.Hour
	}
	h := &handler{Config: c, metrics: newMetrics(c.Registerer), failures: alarm.New(c.Logger, "request failed")}
	h.redriving = make(chan struct{}, 1)
	redrive := h.declare("POST /jobs/redrive", route.API, h.redriveFailed)
	redrive.AdminIf = listsAllUsers
	list := h.declare("GET /jobs", route.API, h.list)
	list.AdminIf = listsAllUsers
	proxy := h.declare("POST /proxy", route.API, h.proxy)
	proxy.Browser = route.Relay
	ready := h.declare("GET /ready", route.Open, h.ready)
	ready.Browser = route.Public
	routes := []route.Route{
		h.declare("POST /jobs", route.API, h.submit),
		h.declare("POST "+DelayedPath, route.Peer, h.submit),
		h.declare("POST /jobs/batch", route.API, h.batch),
		redrive,
		h.declare("GET "+redrivenPath, route.Peer, h.redriven),
		proxy,
		list,
		h.declare("GET /jobs/{id}", route.API, h.withSecondLookup(lookup.getJob)),
		h.declare("GET /jobs/{id}/stream", route.API, h.withSecondLookup(lookup.stream)),
		h.declare("POST /jobs/{id}/cancel", route.API, h.withSecondLookup(lookup.cancel)),
		h.declare("POST /jobs/{id}/redrive", route.API, h.withSecondLookup(lookup.redrive)),
		h.declare("POST /jobs/{id}/webhook/redrive", route.API, h.withSecondLookup(lookup.redeliver)),
		h.declare("GET /results", route.API, h.withSecondLookup(lookup.result)),
		h.declare("GET /targets", route.API, h.targets),
		h.declare("GET /targets/{host}", route.API, h.target),
		h.declare("POST /targets/{host}/pause", route.Admin, h.pause),
		h.declare("POST /targets/{host}/resume", route.Admin, h.resume),
		h.declare("PUT /targets/{host}/limits", route.Admin, h.setLimits),
		h.declare("GET /cluster/owner", route.API, h.owner),
		h.declare("GET /regions", route.API, h.regions),
		h.declare("GET /health", route.Open, h.health),
		ready,
		{Pattern: "GET /websocket", Access: route.API, Browser: route.WebSocket, BackendAuth: true, Handler: http.HandlerFunc(h.webSocket)},
	}
	if c.Via != nil {
		named := h.declare(via.Prefix, route.API, h.via)
		named.BackendAuth, named.RawPath, named.SDKErrors, named.Browser = true, true, true, route.Relay
		routes = append(routes, named)
	}
	if c.Pools != nil {
		routes = append(routes,
			h.declare("GET /pools", route.API, h.pools),
			h.declare("POST /pools/{pool}/members", route.Admin, h.registerMember),
			h.declare("DELETE /pools/{pool}/members/{member}", route.Admin, h.removeMember))
	}
	if c.Stats != nil {
		routes = append(routes, h.declare("GET /stats", route.API, h.stats))
	}
	if c.Metrics != nil {
		routes = append(routes, route.Route{Pattern: "GET /metrics", Access: route.Open, Handler: c.Metrics})
	}
	return append(routes, h.l8Routes()...)
}

// declare returns a route whose requests are counted in the HTTP metrics.
func (h *handler) declare(pattern string, access route.Access, serve endpoint) route.Route {
	return route.Route{Pattern: pattern, Access: access, Handler: h.metrics.count(pattern, serve)}
}

// listsAllUsers reports whether a request that selects jobs by a filter is not restricted to one user.
func listsAllUsers(r *http.Request) bool { return r.URL.Query().Get("user_id") == "" }
