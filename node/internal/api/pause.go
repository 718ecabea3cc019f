package api

import (
	"context"
	"net/http"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pauses"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// pause serves POST /targets/{host}/pause, which stops dispatch to a host or a backend until it is resumed.
func (h *handler) pause(w http.ResponseWriter, r *http.Request) int { return h.setPaused(w, r, true) }

// resume serves POST /targets/{host}/resume.
func (h *handler) resume(w http.ResponseWriter, r *http.Request) int { return h.setPaused(w, r, false) }

// overrideScope returns the parameter scope, or "" if it is absent.
func overrideScope(r *http.Request) (fanout.Scope, error) {
	return fanout.ParseScope(r.URL.Query().Get("scope"), "")
}

// pauseRequest is a pause or a resume of a host, of backends, or of both.
type pauseRequest struct {
	host     string
	scope    fanout.Scope
	backends pauses.Selection
	paused   bool
	spared   []pauses.View // the backends at the same address, which only=host leaves out
	isRoute  bool          // the request names the host by its route, which stands for other servers in other regions
}

func (h *handler) setPaused(w http.ResponseWriter, r *http.Request, paused bool) int {
	q, err := h.readPause(r, paused)
	if err != nil {
		return h.fail(w, r, err)
	}
	list := targetList{Targets: []apiwire.Target{}, Scope: string(q.scope)}
	if !paused && q.host != "" {
		list.PendingWebhooks = h.Targets.PendingWebhooks(q.host)
	}
	before := h.Pauses.Paused().OtherRegions
	if list.Status, err = h.applyPause(r.Context(), q); err != nil {
		return h.fail(w, r, err)
	}
	list.OtherRegions = slices.DeleteFunc(list.OtherRegions, func(v pauses.RegionView) bool {
		return !paused && v.State == "unknown" && h.Peers.Census.Retired(v.Region) // no job waits there
	})
	if q.host != "" {
		list.Targets = append(list.Targets, h.Targets.Target(q.host)...)
		if !slices.ContainsFunc(list.Backends, func(b pauses.View) bool { return b.Name == client.WholeHost }) {
			list.LeftOut = h.Peers.LeftOut(fanout.Node)
			list.OnlyThisNode = len(list.LeftOut) > 0
		} else if !q.isRoute && q.scope != fanout.Fleet {
			list.LeftOut = h.Peers.LeftOut(fanout.Region)
		}
	}
	h.describePause(&list, q, before)
	return writeJSON(w, http.StatusOK, list)
}

func (h *handler) readPause(r *http.Request, paused bool) (q pauseRequest, err error) {
	if q.scope, err = overrideScope(r); err != nil {
		return q, err
	}
	name := r.PathValue("host")
	only := r.URL.Query().Get("only")
	if only == "" {
		q.host, q.backends, err = h.resolvePause(r)
	} else if only != "host" || r.URL.Query().Has("route") {
		err = fault.New(fault.Invalid, "only must be host, and cannot be combined with route, got %.64q", only)
	} else if q.host, err = hostOf(r); h.Pauses != nil {
		q.backends = h.Pauses.WithPausedRoute(q.backends, q.host)
		q.spared = h.Pauses.At(q.host)
	}
	named, _ := hostOf(r) // "" unless the name is a host
	q.paused, q.isRoute = paused, q.host != named || r.URL.Query().Has("route")
	switch {
	case err != nil:
	case q.scope == fanout.Fleet && h.Regions != nil && only == "" && q.backends.Empty() && !h.Pauses.Shares(q.host):
		err = fault.New(fault.Invalid, "with the scope fleet, the target must not be a loopback host, got %.200q", name)
	case q.scope != fanout.Node || q.backends.Empty():
	case q.host == "":
		err = fault.New(fault.Invalid, "with the scope node, the target must be a host or a route, got the backend %.200q", name)
	case !paused && !h.Pauses.WithPausedRoute(pauses.Selection{}, q.host).Empty():
		err = fault.New(fault.Invalid, "scope must be region or fleet, because %s is paused in the whole region, got %q", q.host, q.scope)
	case q.backends.ByAddress:
		err = fault.New(fault.Invalid, "with the scope node, the target must not be the address of a backend, got %.200q", name)
	default:
		q.backends = pauses.Selection{}
	}
	return q, err
}

func (h *handler) applyPause(ctx context.Context, q pauseRequest) (status pauses.Status, err error) {
	fleet := q.scope == fanout.Fleet
	wide := (fleet || q.scope == fanout.Region) && !h.Pauses.Alone()
	var others []pauses.RegionView
	if fleet && !q.backends.Empty() { // first, so that the states that Set collects are those after the change
		others = h.Pauses.SetInRegions(ctx, q.backends, q.paused)
		q.backends = q.backends.InFleet()
	}
	switch {
	case wide && h.Pauses.Shares(q.host) && !(fleet && q.isRoute):
		if q.paused { // a host beyond the limit on overrides must get no record
			err = h.Targets.Pause(ctx, q.host, true)
		}
		if err == nil {
			status, err = h.Pauses.SetHost(ctx, q.host, q.backends, q.paused, fleet)
		}
		status.OtherRegions = pauses.MergeViews(status.OtherRegions, others)
		return status, err
	case !q.backends.Empty():
		err = h.Pauses.Set(ctx, q.backends, q.paused)
		if status = h.Pauses.Status(q.backends); fleet {
			status.OtherRegions = others
		}
	case wide && !q.paused:
		status.MissingNodes, err = h.Pauses.EndWaits(ctx, q.host)
	}
	if err == nil && q.host != "" {
		err = h.Targets.Pause(ctx, q.host, q.paused)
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
		routeHost := route.Host()
		if knownHost && host != routeHost {
			return host, backends, nil
		}
		return routeHost, h.Pauses.SelectRoute(routeHost), nil
	}
	backends = h.Pauses.Select("", name)
	_, isURL := apiwire.HTTPURL(name)
	alsoHost := !isURL && (knownHost || backends.ByAddress && err == nil) // jobs may go to it without a route
	if backends.Empty() || alsoHost {
		return host, h.Pauses.WithPausedRoute(backends, host), err
	}
	return "", backends, nil
}

// resolveInRoute is resolvePause for a name that must be a route's own target, or one of its backends.
func (h *handler) resolveInRoute(routeName, name string) (host string, backends pauses.Selection, err error) {
	pool, isPool := job.PoolOfHost(routeName)
	switch route := h.Via.Routes()[routeName]; {
	case route == nil && isPool:
		backends = h.Pauses.Select(pool, name)
	case route == nil:
		return "", backends, fault.New(fault.Invalid, "route must be the name of a route, got %.64q", routeName)
	case name == route.Host():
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
