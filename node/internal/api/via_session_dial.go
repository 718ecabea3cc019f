package api

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"net/url"
	"sync"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/network/httppipe"
	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
)

// routeDialer returns site.Dial. A session reaches its backend as a client of the route, over a pipe, so that everything applies that
// does to the site's other WebSockets. The session code counts and ends that connection, so it is no request for a shutdown to wait for.
func (h *handler) routeDialer(site *sitesession.Site) func(ctx context.Context, _, _ string) (net.Conn, error) {
	serve := func(w http.ResponseWriter, r *http.Request) {
		r = r.Clone(h.Via.WithSocketMemory(r.Context()))
		target, send := routing.Prefix+site.Route+r.RequestURI, h.serveVia // the login page
		if httpcopy.IsWebSocket(r.Header) {
			target, send = site.Target, h.connectSession
			delete(r.Header, "User-Agent")
			maps.Copy(r.Header, site.Header)
		} else if host := site.Address.Host; host != "" && r.Header["X-Forwarded-Host"] != nil {
			forwarded.SetHost(r.Header, host) // the login is then one at the session's host, whichever header the site reads
		}
		r.Host = forwarded.ClientIn(r.Header).Host
		var err error
		if r.URL, err = url.ParseRequestURI(target); err != nil {
			w.WriteHeader(http.StatusBadRequest)
		} else if send(w, r) == statusDraining {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}
	return func(context.Context, string, string) (net.Conn, error) {
		return httppipe.Dial(http.HandlerFunc(serve)), nil
	}
}

// connectSession is serveVia for a session's backend connection. That leads through the route's owner only if this node cannot make
// it, because a restart of the owner would cut it.
func (h *handler) connectSession(w http.ResponseWriter, r *http.Request) int {
	if h.ViaOwner == nil || h.Draining() {
		return h.serveVia(w, r)
	}
	route, s, transfer, err := h.viaSubmission(w, r)
	if err != nil || !s.Request.Web {
		return h.serveVia(w, r)
	}
	standIn := r.Clone(r.Context())
	delete(standIn.Header, "Upgrade")
	release, status := h.reserveSlot(w, standIn, route, s.Request)
	if status != 0 {
		return status
	}
	release = sync.OnceFunc(release)
	whole := *s.Request // an attempt changes the request
	_, status, err = h.runWeb(upgradeWatcher{w, release}, r, route, s.Request, transfer)
	release()
	if err == nil {
		return status
	}
	if failed, ok := errors.AsType[*routes.TargetError](err); ok && !failed.MaybeExecuted || fault.Is(err, fault.Draining) {
		if status := h.ViaOwner(w, r, &whole, route.MaxWait); status != 0 {
			return status
		}
	}
	return h.viaError(w, r, err)
}

// upgradeWatcher reports the end of a handshake.
type upgradeWatcher struct {
	http.ResponseWriter
	responded func()
}

func (w upgradeWatcher) WriteHeader(status int) {
	w.responded()
	w.ResponseWriter.WriteHeader(status)
}

func (w upgradeWatcher) Unwrap() http.ResponseWriter { return w.ResponseWriter }
