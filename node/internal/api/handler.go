package api

import (
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/contentcoding"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/bulk"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/fleetjobs"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/hop"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// handler serves the node's HTTP API. Its fields are immutable or safe for concurrent use.
type handler struct {
	Config
	metrics   *metrics
	failures  *ratelog.Alarm
	bodies    sync.Pool // of *[]byte, see request_body.go
	decoding  contentcoding.Limiter
	jobs      *fleetjobs.Service
	pipelines bulk.Pipelines
}

// endpoint serves a request and returns the status of its response.
type endpoint func(w http.ResponseWriter, r *http.Request) int

// jobEndpoint is an endpoint about one job.
type jobEndpoint func(w http.ResponseWriter, r *http.Request, id job.ID) int

// New returns the handler of the node's HTTP API. The handler may serve requests before the node is ready.
func New(c Config) http.Handler { return mux.New(Routes(c)) }

// Routes returns the routes that New serves. Package node combines them with the routes of its features.
func Routes(c Config) []mux.Route {
	if c.StreamLife == 0 {
		c.StreamLife = time.Hour
	}
	h := &handler{Config: c, metrics: newMetrics(c.Registerer), failures: ratelog.NewAlarm(c.Logger, "request failed")}
	h.jobs = h.newJobService()
	redrive := h.forUsers("POST /jobs/redrive", mux.UserParam, h.redriveByFilter)
	redrive.AdminIf = mux.ListsAllUsers
	cancel := h.forUsers("POST /jobs/cancel", mux.UserInHandler, h.cancelByFilter)
	cancel.AdminIf = mux.ListsAllUsers
	remove := h.forUsers("DELETE /jobs", mux.UserInHandler, h.deleteByFilter)
	remove.AdminIf = mux.ListsAllUsers
	redeliver := h.forUsers("POST /webhooks/redrive", mux.UserParam, h.redeliverByFilter)
	redeliver.AdminIf = mux.ListsAllUsers
	list := h.forUsers("GET /jobs", mux.UserParam, h.list)
	list.AdminIf = mux.ListsAllUsers
	proxy := h.forUsers("POST /proxy", mux.UserInHandler, h.proxy)
	proxy.Browser = mux.Relay
	proxy.Submits = true
	submit := h.forUsers("POST /jobs", mux.UserInHandler, h.submit)
	submit.Submits = true
	batch := h.forUsers("POST /jobs/batch", mux.UserInHandler, h.batch)
	batch.Submits = true
	stream := h.aboutJob("GET /jobs/{id}/stream", h.stream)
	stream.Waits = true
	stream.Handler = observeAsAdmin(stream.Handler)
	wait := h.forUsers("POST /jobs/wait", mux.UserInHandler, h.wait)
	wait.Waits = true
	all := []mux.Route{
		submit, batch, wait,
		redrive, cancel, redeliver, remove,
		proxy,
		list, h.timelineRoute(),
		h.aboutJob("GET /jobs/{id}", h.getJob),
		stream,
		h.forUsers("DELETE /jobs/{id}", mux.UserInHandler, h.withID(h.deleteJob)),
		h.forUsers("POST /jobs/{id}/cancel", mux.UserInHandler, h.withID(h.cancel)),
		h.aboutJob("POST /jobs/{id}/redrive", h.redrive),
		h.aboutJob("POST /jobs/{id}/webhook/redrive", h.redeliver),
		h.forUsers("POST /jobs/{id}/webhook/cancel", mux.UserInHandler, h.withID(h.dropWebhook)),
		h.forUsers("GET /results", mux.UserParam, h.result),
		h.declare("GET /targets", mux.API, h.targets),
		h.declare("GET /targets/{host}", mux.API, h.target),
		h.declare("POST /targets/{host}/pause", mux.Admin, h.pause),
		h.declare("POST /targets/{host}/resume", mux.Admin, h.resume),
		h.declare("PUT /targets/{host}/limits", mux.Admin, h.setLimits),
		h.forUsers("GET /cluster/owner", mux.UserParam, h.owner),
		h.declare("POST /cluster/takeover/{node}", mux.Admin, h.takeOver),
		h.declare("GET /regions", mux.API, h.regions),
		h.declare("GET /regions/{region}/drain", mux.API, h.moveRegion),
		h.declare("POST /regions/{region}/drain", mux.Admin, h.moveRegion),
		h.declare("POST /regions/{region}/resume", mux.Admin, h.moveRegion),
		h.declare("POST /regions/{region}/takeover", mux.Admin, h.moveRegion),
		{
			Pattern: "GET /websocket", Access: mux.API, User: mux.UserSession, Browser: mux.WebSocket, BackendAuth: true,
			Handler: http.HandlerFunc(h.webSocket),
		},
	}
	return slices.Concat(all, h.probeRoutes(), h.peerRoutes(), h.optionalRoutes(), h.batchRoutes(), h.l8Routes())
}

func (h *handler) newJobService() *fleetjobs.Service {
	c := fleetjobs.Config{
		Deps: h.Deps, Cluster: h.Cluster, Moves: h.Failover, Intake: h.Intake, Hub: h.Hub,
		Memory: h.Memory, Decoding: &h.decoding, Failures: h.failures,
	}
	return fleetjobs.New(c)
}

// probeRoutes returns the routes whose status anyone gets.
func (h *handler) probeRoutes() []mux.Route {
	ready := h.declare("GET /ready", mux.Anyone, h.ready)
	ready.Browser = mux.Public
	health := h.declare("GET /health", mux.Monitor, h.health)
	health.Redacted = h.metrics.count(health.Pattern, h.healthWithoutNames)
	return []mux.Route{ready, health}
}

// peerRoutes returns the routes that only other nodes use.
func (h *handler) peerRoutes() []mux.Route {
	return []mux.Route{
		h.declare("POST "+chunkPath, mux.Peer, h.batchChunk),
		h.declare("POST "+fleetjobs.WaitPath, mux.Peer, h.waitForPeer),
		h.declare("GET "+fleetjobs.RedrivenPath, mux.Peer, h.redriven),
		h.declare("POST "+fleetjobs.RerunsPath+"{id}/redrive", mux.Peer, h.withID(h.compareRerun)),
		{Pattern: "POST " + fleetjobs.DeletePath, Access: mux.Peer, Handler: http.HandlerFunc(h.deleteForPeer)},
	}
}

// optionalRoutes returns the routes of the parts that Config may lack.
func (h *handler) optionalRoutes() (all []mux.Route) {
	if h.Via != nil {
		named := h.forUsers(routing.Prefix, mux.UserHeader, h.via)
		named.BackendAuth, named.RawPath, named.SDKErrors, named.Browser = true, true, true, mux.Relay
		stats := h.forUsers("GET /routes", mux.UserParam, h.listRoutes)
		stats.AdminIf = mux.ListsAllUsers
		all = append(all, named, h.missingRoute(), stats)
		all = append(all, h.answerRoutes()...)
	}
	if h.Via != nil && h.Regions != nil {
		all = append(all, h.relayRoute(hop.Prefix, h.viaHop))
	}
	if h.Via != nil && h.WebSocket != nil {
		all = append(all, h.sessionRoute())
	}
	if h.ViaSlot != nil {
		all = append(all, h.slotRoute())
	}
	if h.Clients != nil {
		response := h.aboutJob("GET /jobs/{id}/response", h.response)
		response.BackendAuth, response.MarkAdmin, response.Browser = true, true, mux.Relay
		result := h.forUsers("GET /results/call", mux.UserHeader, h.callResult)
		result.BackendAuth, result.MarkAdmin = true, true
		all = append(all, response, result)
	}
	if h.Operations != nil {
		all = append(all,
			h.declare("GET /operations", mux.Admin, h.listOperations),
			h.declare("DELETE /operations/{id}", mux.Admin, h.withdrawOperation))
	}
	if h.Pools != nil {
		all = append(all,
			h.declare("GET /pools", mux.API, h.pools),
			h.declare("POST /pools/{pool}/members", mux.Admin, h.registerMember),
			h.declare("DELETE /pools/{pool}/members/{member}", mux.Admin, h.removeMember))
	}
	if h.Stats != nil {
		all = append(all, h.declare("GET /stats", mux.API, h.stats))
	}
	if h.StatsHistory != nil {
		all = append(all, h.declare("GET /stats/history", mux.API, h.statsHistory))
	}
	if h.Metrics != nil {
		all = append(all, mux.Route{Pattern: "GET /metrics", Access: mux.Monitor, Handler: h.Metrics})
	}
	return append(all, h.groupRoutes()...)
}

// declare returns a route whose requests are counted in the HTTP metrics. The route rejects user tokens.
func (h *handler) declare(pattern string, access mux.Access, serve endpoint) mux.Route {
	return mux.Route{Pattern: pattern, Access: access, Handler: h.metrics.count(pattern, serve)}
}

// forUsers returns an API route that also serves user tokens.
func (h *handler) forUsers(pattern string, scope mux.UserScope, serve endpoint) mux.Route {
	rt := h.declare(pattern, mux.API, serve)
	rt.User = scope
	return rt
}

// aboutJob returns an API route about the job whose ID is in the path. A user token reaches only the jobs of its user.
func (h *handler) aboutJob(pattern string, serve jobEndpoint) mux.Route {
	return h.forUsers(pattern, mux.UserInHandler, h.withID(h.onlyOwnJob(serve)))
}

// withID returns the endpoint that passes the job ID in a request's path to serve. A malformed ID is NotFound.
func (h *handler) withID(serve jobEndpoint) endpoint {
	return func(w http.ResponseWriter, r *http.Request) int {
		id, err := job.ParseID(r.PathValue("id"))
		if err != nil {
			return h.fail(w, r, fault.New(fault.NotFound, "job not found"))
		}
		return serve(w, r, id)
	}
}
