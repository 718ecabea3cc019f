package node

import (
	"context"
	"net"
	"net/http"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/accesslog"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/ports"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// RouteAddr returns the address of the port that a route has opened for Route.Listen, or nil if there is none.
func (n *Node) RouteAddr(route string) net.Addr { return n.ports.Addr(route) }

// listenForRoute opens a route's port. It has the API's certificate, because its clients send the same tokens.
func (n *Node) listenForRoute(address string) (net.Listener, error) {
	if n.certificate.Load() == nil { // the node has no API port
		if err := n.loadCertificate(); err != nil {
			return nil, err
		}
	}
	l, err := n.deps.Listen(context.Background(), "tcp", address)
	if err != nil {
		return nil, err
	}
	return n.secure(n.conns.PortListener(l)), nil
}

// addPorts lets the server serve the ports of routes. guarded holds the API's routes behind the token check, and sameSite serves them
// behind the check of browser requests too.
func (n *Node) addPorts(p *parts, guarded []mux.Route, sameSite http.Handler) {
	p.server.BaseContext = ports.BaseContext
	// An answer's secret replaces the token, which a page does not have.
	needsToken := func(r mux.Route) bool { return !strings.Contains(r.Pattern, answers.PeerPrefix) }
	handler := &ports.Handler{
		Ports: &n.ports, Routes: n.via.Load().Routes, Dialed: p.egress.Dialed, Draining: n.draining.Load,
		API: p.server.Handler, Via: mux.New(guarded), SameSiteVia: sameSite,
		Answers: mux.New(slices.DeleteFunc(slices.Clone(n.routes), needsToken)),
	}
	if n.cfg.AccessLog {
		log := accesslog.Log{Handler: n.deps.Logger.Handler(), Routes: handler.Routes}
		handler.API, handler.Via, handler.SameSiteVia = log.Wrap(handler.API), log.Wrap(handler.Via), log.Wrap(handler.SameSiteVia)
	}
	p.server.Handler = handler
	connContext := p.server.ConnContext
	p.server.ConnContext = func(ctx context.Context, c net.Conn) context.Context { return handler.ConnContext(connContext(ctx, c)) }
}
