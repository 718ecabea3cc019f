package nodetest

import (
	"bufio"
	"context"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/l8"
)

// Request is a request that a Server has received.
type Request struct {
	At         time.Time // when the request was read
	N          int       // its number among the server's requests, from 1
	Conn       int       // the number of its connection, from 1
	Method     string
	Path       string // with the query
	Host       string
	Header     http.Header
	Body       []byte
	AnsweredAt time.Time // when the response began; zero until then
}

// Server is an HTTP server that sends scripted replies and records its requests. By default it responds with 200. Its methods are
// safe for concurrent use.
type Server struct {
	Machine *Machine
	// Address is host:port.
	Address string

	mu        sync.Mutex // guards the fields below
	handler   func(Request) Reply
	requests  []*Request
	discovery func(Request) Reply // serves L8 discovery
	probes    int                 // requests for L8 metadata
	open      int                 // requests in progress
	peakOpen  int
	listener  net.Listener // nil while the server is stopped
	stop      context.CancelFunc
	conns     map[*conn]bool // true while the connection waits for a request
	accepted  int

	running sync.WaitGroup
}

// NewServer starts a server on a machine.
func NewServer(m *Machine, port string) *Server {
	s := &Server{
		Machine: m, Address: net.JoinHostPort(m.name, port), conns: make(map[*conn]bool),
		handler:   func(Request) Reply { return Reply{} },
		discovery: func(Request) Reply { return Status(http.StatusNotFound) },
	}
	s.Start()
	return s
}

// URL returns the URL of a path on the server.
func (s *Server) URL(path string) string { return "http://" + s.Address + path }

// Answer sets the handler that chooses the Reply to each request. The server may call f concurrently.
func (s *Server) Answer(f func(Request) Reply) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.handler = f
}

// Reply scripts the replies to the next requests, in order. The last reply repeats for all later requests.
func (s *Server) Reply(replies ...Reply) {
	s.mu.Lock()
	defer s.mu.Unlock()
	first := len(s.requests) + 1
	s.handler = func(r Request) Reply { return replies[min(r.N-first, len(replies)-1)] }
}

// AnswerL8 sets the handler of /.well-known/l8 and /l8/challenge, which respond with 404 by default. Requests for these paths
// are not recorded or scripted with the others. The server may call f concurrently.
func (s *Server) AnswerL8(f func(Request) Reply) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.discovery = f
}

// Probes returns the number of requests for /.well-known/l8 so far.
func (s *Server) Probes() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.probes
}

// Requests returns the requests received so far, in order.
func (s *Server) Requests() []Request {
	s.mu.Lock()
	defer s.mu.Unlock()
	list := make([]Request, len(s.requests))
	for i, r := range s.requests {
		list[i] = *r
	}
	return list
}

// Open returns the number of requests in progress.
func (s *Server) Open() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.open
}

// MostOpen returns the peak number of concurrent requests.
func (s *Server) MostOpen() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.peakOpen
}

// CloseIdle closes the connections that wait for a request.
func (s *Server) CloseIdle() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c, idle := range s.conns {
		if idle {
			_ = c.Close()
		}
	}
}

// Start listens again after Stop.
func (s *Server) Start() {
	_, port, _ := net.SplitHostPort(s.Address)
	l, err := s.Machine.Process().Listen(context.Background(), "tcp", ":"+port)
	if err != nil {
		return // already listening
	}
	ctx, stop := context.WithCancel(context.Background())
	s.mu.Lock()
	s.listener, s.stop = l, stop
	s.mu.Unlock()
	s.running.Go(func() { s.accept(ctx, l) })
}

// Stop closes the listener and resets all connections. It returns once the server's goroutines have ended.
func (s *Server) Stop() {
	s.mu.Lock()
	l := s.listener
	if s.listener = nil; l != nil {
		s.stop()
		_ = l.Close()
	}
	open := slices.Collect(maps.Keys(s.conns))
	s.mu.Unlock()
	for _, c := range open {
		c.Reset()
	}
	s.running.Wait()
}

func (s *Server) accept(ctx context.Context, l net.Listener) {
	for {
		nc, err := l.Accept()
		if err != nil {
			return
		}
		c := nc.(*conn)
		s.mu.Lock()
		s.conns[c] = true
		s.accepted++
		x := &serverConn{server: s, ctx: ctx, conn: c, n: s.accepted, r: bufio.NewReader(c)}
		s.mu.Unlock()
		s.running.Go(x.run)
	}
}

// serverConn serves one connection. The goroutine that calls run owns it.
type serverConn struct {
	server *Server
	ctx    context.Context
	conn   *conn
	n      int
	r      *bufio.Reader
}

func (x *serverConn) run() {
	defer func() {
		x.server.mu.Lock()
		delete(x.server.conns, x.conn)
		x.server.mu.Unlock()
		_ = x.conn.Close()
	}()
	for x.serve() {
	}
}

// serve handles one request and reports whether to keep the connection open.
func (x *serverConn) serve() (keepOpen bool) {
	if _, err := x.r.Peek(1); err != nil {
		return false
	}
	req, body, err := x.read()
	if err != nil {
		return false
	}
	r, answer := x.record(req, body)
	reply := answer(*r)
	if !x.pause(reply.wait) {
		x.done(r, false)
		return false
	}
	if reply.action != hangConn {
		x.done(r, true)
	}
	if !x.send(reply) {
		return false
	}
	x.setIdle(true)
	switch reply.action {
	case keepAlive:
		return !req.Close
	case hangConn:
		_, _ = io.Copy(io.Discard, x.conn)
		x.done(r, false)
	case resetConn:
		x.conn.drain() // a reset would discard unread data
		x.conn.Reset()
	case closeOnNext:
		_, _ = x.r.Peek(1)
	}
	return false
}

func (x *serverConn) read() (*http.Request, []byte, error) {
	x.setIdle(false)
	req, err := http.ReadRequest(x.r)
	if err != nil {
		return nil, nil, err
	}
	body, err := io.ReadAll(req.Body)
	return req, body, err
}

func (x *serverConn) setIdle(idle bool) {
	x.server.mu.Lock()
	defer x.server.mu.Unlock()
	x.server.conns[x.conn] = idle
}

// record stores a request and returns it with the current handler.
func (x *serverConn) record(req *http.Request, body []byte) (*Request, func(Request) Reply) {
	s := x.server
	s.mu.Lock()
	defer s.mu.Unlock()
	r := &Request{
		At: time.Now(), N: len(s.requests) + 1, Conn: x.n, Method: req.Method, Path: req.RequestURI, Host: req.Host,
		Header: req.Header, Body: body,
	}
	if r.Path == l8.MetadataPath {
		s.probes++
	}
	if r.Path == l8.MetadataPath || r.Path == l8.ChallengePath {
		r.N = 0
		return r, s.discovery
	}
	s.requests = append(s.requests, r)
	s.open++
	s.peakOpen = max(s.peakOpen, s.open)
	return r, s.handler
}

// done marks a request as no longer in progress. It runs before the response is sent, because the next request may arrive as soon
// as the client has read it.
func (x *serverConn) done(r *Request, answered bool) {
	s := x.server
	s.mu.Lock()
	defer s.mu.Unlock()
	if r.N == 0 { // L8 discovery
		return
	}
	s.open--
	if answered {
		r.AnsweredAt = time.Now()
	}
}

func (x *serverConn) send(r Reply) bool {
	text := r.bytes()
	if r.pause == 0 {
		_, err := io.WriteString(x.conn, text)
		return err == nil
	}
	for i := range len(text) {
		if !x.pause(r.pause) {
			return false
		}
		if _, err := io.WriteString(x.conn, text[i:i+1]); err != nil {
			return false
		}
	}
	return true
}

// pause sleeps for d. It returns false if the server stops first.
func (x *serverConn) pause(d time.Duration) bool {
	if d == 0 {
		return true
	}
	return ctxtime.Sleep(x.ctx, d)
}
