package api

import (
	"context"
	"net/http"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pauses"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// pause serves POST /targets/{host}/pause, which stops dispatch to a host or a backend until it is resumed.
func (h *handler) pause(w http.ResponseWriter, r *http.Request) int { return h.setPaused(w, r, true) }

// resume serves POST /targets/{host}/resume.
func (h *handler) resume(w http.ResponseWriter, r *http.Request) int { return h.setPaused(w, r, false) }

func (h *handler) setPaused(w http.ResponseWriter, r *http.Request, paused bool) int {
	host, backends, err := h.resolvePause(r)
	list := targetList{Targets: []Target{}, Scope: r.URL.Query().Get("scope")}
	switch scope := list.Scope; {
	case scope != "" && scope != "fleet":
		err = fault.New(fault.Invalid, "scope must be fleet or absent, got %.64q", scope)
	case !backends.Empty():
		list.Status, err = h.setBackends(r.Context(), backends, paused, scope == "fleet")
	case err == nil && scope == "fleet" && h.Regions != nil:
		err = fault.New(fault.Invalid, "with the scope fleet, the target must be a route or a backend, got %.200q", host)
	}
	if err == nil && host != "" {
		if receivers, ok := h.Targets.(interface{ PendingWebhooks(host string) int }); ok && !paused {
			list.PendingWebhooks = receivers.PendingWebhooks(host)
		}
		err = h.Targets.Pause(r.Context(), host, paused)
		list.Targets = append(list.Targets, h.Targets.Target(host)...)
	}
	if err != nil {
		return h.fail(w, r, err)
	}
	return writeJSON(w, http.StatusOK, list)
}

// setBackends pauses or resumes backends in the cluster, and with fleet also those of other regions at the same servers.
func (h *handler) setBackends(ctx context.Context, backends pauses.Selection, paused, fleet bool) (pauses.Status, error) {
	var others []pauses.RegionView
	if fleet { // first, so that the states that Set collects are those after the change
		others = h.Pauses.SetInRegions(ctx, backends, paused)
	}
	err := h.Pauses.Set(ctx, backends, paused)
	status := h.Pauses.Status(backends)
	if fleet {
		status.OtherRegions = others
	}
	return status, err
}

// resolvePause returns the host, the backends, or both, that the name in a request's path stands for.
func (h *handler) resolvePause(r *http.Request) (host string, backends pauses.Selection, err error) {
	host, err = hostOf(r)
	if h.Pauses == nil || h.Via == nil {
		return host, backends, err
	}
	name := r.PathValue("host")
	if query := r.URL.Query(); query.Has("route") {
		return h.resolveInRoute(query.Get("route"), name)
	}
	knownHost := err == nil && len(h.Targets.Target(host)) > 0
	if route := h.Via.Routes()[name]; route != nil {
		routeHost := job.Lane{Target: route.Target()}.Host()
		if knownHost && host != routeHost {
			return host, backends, nil
		}
		return routeHost, h.Pauses.SelectRoute(routeHost), nil
	}
	backends = h.Pauses.Select("", name)
	alsoHost := knownHost || backends.ByAddress && err == nil // jobs may go to it without a route
	if backends.Empty() || alsoHost {
		return host, h.Pauses.WithPausedRoute(backends, host), err
	}
	return "", backends, nil
}

// resolveInRoute is resolvePause for a name that must be a route's own target, or one of its backends.
func (h *handler) resolveInRoute(routeName, name string) (host string, backends pauses.Selection, err error) {
	switch route := h.Via.Routes()[routeName]; {
	case route == nil:
		return "", backends, fault.New(fault.Invalid, "route must be the name of a route, got %.64q", routeName)
	case name == job.Lane{Target: route.Target()}.Host():
		return name, h.Pauses.SelectRoute(name), nil
	case route.Pool != "":
		backends = h.Pauses.Select(route.Pool, name)
	}
	if backends.Empty() {
		err = fault.New(fault.Invalid, "the target must be the name or the address of a backend of route %q, got %.200q", routeName, name)
	}
	return "", backends, err
}

// markPaused marks the paused backends of a pool, and gives them the calls in flight on all nodes.
func markPaused(views []backendView, pool string, paused []pauses.View) {
	for _, p := range paused {
		at := slices.IndexFunc(views, func(v backendView) bool { return v.Name == p.Name })
		if p.Pool != pool || at < 0 {
			continue
		}
		views[at].Paused = true
		if load := views[at].Load; load != nil {
			load.InFlight = p.InFlight
		}
	}
}
