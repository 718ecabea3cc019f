// Package ports serves the routes that have a port of their own.
//
// The node's one http.Server accepts on all ports, so they share its limits and its shutdown. A request to a route's port gets the
// path /via/NAME/PATH before anything else reads it. It can therefore reach no other part of the API, and needs no path of its own
// through the token check, the cluster or the regions.
package ports

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"sync"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/web/forwarded"
)

// Set holds the open ports of a node's routes. It is safe for concurrent use.
type Set struct {
	// Listen opens a port.
	Listen func(address string) (net.Listener, error)
	Logger *slog.Logger

	serving sync.WaitGroup

	mu     sync.Mutex       // guards the fields below, and port.route
	open   map[string]*port // by the configured address
	server *http.Server     // nil before Serve
	closed bool
}

type port struct {
	net.Listener
	address  string
	route    string
	unlisted forwarded.Unlisted
}

// Update opens and closes ports until they are those of routes. After an error the previous ports are open. Requests in progress
// are not affected.
func (s *Set) Update(routes routing.Table) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	previous, wanted := make(map[string]string), make(map[string]string)
	for address, p := range s.open {
		previous[address] = p.route
	}
	for name, route := range routes {
		if route.Listen != "" {
			wanted[route.Listen] = name
		}
	}
	if err := s.apply(wanted); err != nil {
		return errors.Join(err, s.apply(previous))
	}
	return nil
}

// apply takes the name of the route for each address. It closes first, because a port may move from 127.0.0.1:3000 to :3000.
func (s *Set) apply(wanted map[string]string) (err error) {
	kept := make(map[string]*port)
	for address, p := range s.open {
		p.route = wanted[address]
		if p.route == "" {
			_ = p.Close() // the server may have closed it
			continue
		}
		kept[address] = p
	}
	s.open = kept
	for address, route := range wanted {
		if kept[address] == nil {
			err = errors.Join(err, s.add(address, route))
		}
	}
	return err
}

func (s *Set) add(address, route string) error {
	l, err := s.Listen(address)
	if err != nil {
		return fmt.Errorf("routes.%s.listen is %s: %w", route, address, err)
	}
	p := &port{Listener: l, address: address, route: route}
	s.open[address] = p
	if s.server != nil {
		s.serve(s.server, p)
	}
	return nil
}

// Serve has server accept on the ports, now and after each Update. Its BaseContext must be BaseContext.
func (s *Set) Serve(server *http.Server) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.server = server
	for _, p := range s.open {
		s.serve(server, p)
	}
}

func (s *Set) serve(server *http.Server, p *port) {
	s.Logger.Info("route listens", "name", p.route, "address", p.Addr().String())
	s.serving.Go(func() {
		err := server.Serve(p)
		if !errors.Is(err, http.ErrServerClosed) && !errors.Is(err, net.ErrClosed) {
			s.Logger.Error("a route's port has failed", "address", p.address, "error", err)
		}
	})
}

// Close closes all ports for good. The connections that they have accepted keep their routes.
func (s *Set) Close() {
	s.mu.Lock()
	s.closed = true
	for _, p := range s.open {
		_ = p.Close() // the server may have closed it
	}
	s.mu.Unlock()
	s.serving.Wait()
}

// Addr returns the address of a route's port, or nil if it has none.
func (s *Set) Addr(route string) net.Addr {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range s.open {
		if p.route == route && !s.closed {
			return p.Addr()
		}
	}
	return nil
}

// routeAt returns the name of the route that now has a configured address, or "", and the port's detector of proxies.
func (s *Set) routeAt(address string) (string, *forwarded.Unlisted) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if p := s.open[address]; p != nil {
		return p.route, &p.unlisted
	}
	return "", nil
}

type addressKey struct{}

// BaseContext is the http.Server.BaseContext that lets a Handler recognize the ports of a Set.
func BaseContext(l net.Listener) context.Context {
	if p, ok := l.(*port); ok {
		return context.WithValue(context.Background(), addressKey{}, p.address)
	}
	return context.Background()
}
