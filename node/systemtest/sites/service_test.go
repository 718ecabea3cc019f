package sites

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const (
	serviceAddress = "10.0.0.1" // private, so that the node probes it
	restartTime    = 3 * time.Second
	workHeader     = "Work" // a request's resource, cost and failure
)

// service simulates a site's application, and the nginx in front of it.
type service struct {
	*site
	t          *testing.T
	machine    *nodetest.Machine
	process    atomic.Pointer[process]
	crashCount atomic.Int64
	failed     sync.Map // the numbers of the failures that have happened
}

// process is the application from one crash to the next.
type process struct {
	alive   context.Context
	crash   func()
	restart func() // as abrupt as a crash, but not counted
	slots   [noResource]pool
	open    atomic.Int64
}

// startService starts a service that ends with the test.
func startService(t *testing.T, f *nodetest.Fleet, s *site) *service {
	v := &service{site: s, t: t, machine: f.Net.MachineAt("service.test", serviceAddress)}
	v.startProcess()
	if s.nginx {
		serve(t, v.machine, v.newServer())
	}
	return v
}

func (s *service) startProcess() {
	alive, kill := context.WithCancel(s.t.Context())
	p := &process{alive: alive}
	for r := range p.slots {
		p.slots[r].free = s.capacity[r]
	}
	p.slots[database].nth, p.slots[dependency].nth = s.luckyEvery, s.luckyEvery
	server := s.newServer() // stays unused behind nginx
	p.restart = sync.OnceFunc(func() {
		server.Close() // first, so that no request gets a response
		kill()
		time.AfterFunc(restartTime, s.startProcess)
	})
	p.crash = sync.OnceFunc(func() {
		s.crashCount.Add(1)
		p.restart()
	})
	s.process.Store(p)
	if !s.nginx {
		serve(s.t, s.machine, server)
	}
}

func (s *service) respond(w http.ResponseWriter, r *http.Request, p *process) {
	io.Copy(io.Discard, r.Body)                                             // the server notices a hang-up only after the body
	c := call{resource: s.templates[0].resource, cost: s.templates[0].cost} // a probe of / costs as much as the home page
	status := http.StatusOK
	if _, err := fmt.Sscan(r.Header.Get(workHeader), &c.resource, &c.cost, &c.failure); err != nil && r.URL.Path != "/" {
		c = call{resource: worker, cost: minimumCost}
		status = http.StatusNotFound
	}
	if c.resource == noResource {
		time.Sleep(seconds(c.cost))
	} else {
		status = cmp.Or(s.work(r.Context(), p, c), status)
	}
	if r.URL.Path == "/" {
		time.Sleep(seconds(s.homeDelay * rand.Float64()))
	}
	if c.failure != 0 {
		if _, repeated := s.failed.LoadOrStore(c.failure, true); !repeated {
			status = http.StatusBadGateway
		}
	}
	if r.Header.Get("Cookie") == "" {
		w.Header().Set("Set-Cookie", randomCookie())
	}
	if status == http.StatusOK && strings.HasPrefix(r.URL.Path, filmPath) {
		sendFilm(w)
		return
	}
	w.WriteHeader(status)
	fmt.Fprint(w, "ok")
}

func randomCookie() string { return fmt.Sprintf("session=%016x", rand.Uint64()) }

// work runs a call in the application. It returns the status of a failure, or 0.
func (s *service) work(request context.Context, p *process, c call) int {
	defer p.open.Add(-1)
	if p.open.Add(1) > int64(s.maxOpen) {
		switch s.overflow {
		case sends500:
			return http.StatusInternalServerError
		case sends503:
			return http.StatusServiceUnavailable
		case crashes:
			p.crash()
		}
	}
	ctx, cancel := context.WithCancel(p.alive)
	defer cancel()
	if s.stopsAtHangUp {
		defer context.AfterFunc(request, cancel)()
	}
	switch {
	case c.resource == worker:
		p.use(ctx, worker, c.cost)
	case s.server == eventLoop: // a render also delays the response
		p.use(ctx, worker, minimumCost/2)
		p.use(ctx, c.resource, c.cost)
		p.use(ctx, worker, minimumCost/2)
	case s.async:
		p.use(ctx, worker, minimumCost)
		p.use(ctx, c.resource, c.cost)
	default:
		p.slots[worker].with(ctx, func() { p.use(ctx, c.resource, c.cost) })
	}
	if ctx.Err() != nil {
		return http.StatusBadGateway
	}
	return 0
}

func (p *process) use(ctx context.Context, r resource, cost float64) {
	p.slots[r].with(ctx, func() {
		select {
		case <-time.After(seconds(cost)):
		case <-ctx.Done():
		}
	})
}

// withSlot runs f while it holds a slot of the semaphore, unless ctx ends first. Callers get slots in their order of arrival.
func withSlot(ctx context.Context, slots chan struct{}, f func()) {
	select {
	case slots <- struct{}{}:
		defer func() { <-slots }()
		f()
	case <-ctx.Done():
	}
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }

// serve runs a server at port 80 until it is closed or the test ends.
func serve(t *testing.T, m *nodetest.Machine, server *http.Server) {
	l, err := m.Process().Listen(t.Context(), "tcp", ":80")
	if err != nil {
		t.Error(err)
		return
	}
	go server.Serve(delayedListener{l})
	context.AfterFunc(t.Context(), func() { server.Close() })
}

// delayedListener delays what a server reads, because the simulated network has no latency.
type delayedListener struct{ net.Listener }

func (l delayedListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	return delayedConn{c}, err
}

type delayedConn struct{ net.Conn }

func (c delayedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if n > 0 {
		time.Sleep(200 * time.Microsecond)
	}
	return n, err
}
