package sites

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"
)

// The defaults of Apache 2.4 and Puma 5: how long a worker waits for its connection's next request, and how many it serves in a row.
const (
	preforkPinTime, preforkRequests = 5 * time.Second, 100
	pumaPinTime, pumaRequests       = 200 * time.Millisecond, 10
)

// cleanUpTime is how long a server that closes unannounced keeps the connection after its response.
const cleanUpTime = 5 * time.Millisecond

// frontEnd simulates how a server treats its connections.
type frontEnd struct {
	*service
	conns    sync.Map      // of *serverConn, by remote address
	workers  chan struct{} // a semaphore of the workers that have a connection
	acceptor chan struct{} // held by the first new connection that waits for a worker
}

type serverConn struct {
	net.Conn
	unpin    *time.Timer // frees the worker of an idle connection; nil before the first response
	requests int         // in a row on one worker
}

// takeWorker reports whether the idle connection still has its worker, which the caller must then use or free.
func (c *serverConn) takeWorker() bool { return c.unpin != nil && c.unpin.Stop() }

func (s *service) newServer() *http.Server {
	f := &frontEnd{service: s, workers: make(chan struct{}, s.capacity[worker]), acceptor: make(chan struct{}, 1)}
	server := &http.Server{Handler: f, ConnState: f.track, DisableGeneralOptionsHandler: s.server != ""}
	if s.server == prefork {
		server.IdleTimeout = preforkPinTime
	} else if s.closesSilently {
		server.IdleTimeout = cleanUpTime
	}
	return server
}

func (f *frontEnd) track(conn net.Conn, state http.ConnState) {
	switch state {
	case http.StateNew:
		f.conns.Store(conn.RemoteAddr().String(), &serverConn{Conn: conn})
	case http.StateClosed:
		if c, _ := f.conns.LoadAndDelete(conn.RemoteAddr().String()); c.(*serverConn).takeWorker() {
			f.freeWorker()
		}
	}
}

func (f *frontEnd) freeWorker() { <-f.workers }

func (f *frontEnd) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	entry, _ := f.conns.Load(r.RemoteAddr)
	c := entry.(*serverConn)
	if f.closesSilently {
		if c.requests++; c.requests > 1 { // the server never reads it
			panic(http.ErrAbortHandler)
		}
	}
	if f.closesAtHangUp {
		defer context.AfterFunc(r.Context(), func() { c.Close() })()
	}
	if !f.server.pinsWorkers() {
		f.respond(w, r, f.process.Load())
		return
	}
	p := f.process.Load() // a waiting request does not outlive a restart
	f.awaitWorker(c)
	c.requests++
	pinTime, isLast := preforkPinTime, c.requests > preforkRequests
	if f.server == puma {
		pinTime, isLast = pumaPinTime, c.requests >= pumaRequests && len(f.acceptor) > 0
	}
	if f.server == prefork {
		w.Header().Set("Server", "Apache/2.4")
	}
	if isLast {
		w.Header().Set("Connection", "close")
	}
	f.respond(w, r, p)
	c.unpin = time.AfterFunc(pinTime, f.freeWorker)
}

// awaitWorker lets a connection that has lost its worker pass the new ones, as Puma does.
func (f *frontEnd) awaitWorker(c *serverConn) {
	switch {
	case c.unpin == nil:
		withSlot(context.Background(), f.acceptor, func() { f.workers <- struct{}{} })
	case !c.takeWorker():
		f.workers <- struct{}{}
		c.requests = 0
	}
}
