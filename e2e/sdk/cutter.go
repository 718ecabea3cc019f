package main

import (
	"bytes"
	"context"
	"io"
	"log"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"strings"
	"sync"
	"time"
)

// maxCuts limits the cuts of one call, over all its requests.
const maxCuts = 5

// cuts counts the connections that were cut before the end of the response's headers, and inside its body.
type cuts struct{ head, body int }

// A cutter is a proxy that resets or closes its clients' connections at random bytes.
type cutter struct {
	net.Listener

	mu   sync.Mutex      // also guards the fields of each cutConn
	left map[string]*int // a call's remaining cuts, by its request body and by the path of its job's response
	cuts cuts
}

// start serves a proxy for the server of url, and returns the URL that replaces it.
func (c *cutter) start(url string) (proxied string, stop func()) {
	host, _, _ := strings.Cut(strings.TrimPrefix(url, "http://"), "/")
	transport := &http.Transport{DisableCompression: true}
	server := httptest.NewUnstartedServer(&httputil.ReverseProxy{
		Rewrite: func(r *httputil.ProxyRequest) {
			r.Out.URL.Scheme, r.Out.URL.Host = "http", host
			body, _ := io.ReadAll(r.In.Body) // the server rejects a partial body
			r.Out.Body = io.NopCloser(bytes.NewReader(body))
			if len(body) == 0 {
				r.Out.Body, body = nil, []byte(r.In.URL.Path)
			}
			r.In.Context().Value(c).(*cutConn).plan(string(body))
		},
		ModifyResponse: func(r *http.Response) error {
			c.mu.Lock()
			defer c.mu.Unlock()
			c.left["/jobs/"+r.Header.Get("X-Aqueduct-Job-Id")+"/response"] = r.Request.Context().Value(c).(*cutConn).left
			return nil
		},
		Transport: transport, FlushInterval: -1, ErrorLog: log.New(io.Discard, "", 0),
	})
	c.Listener, c.left, server.Listener = server.Listener, map[string]*int{}, c
	server.Config.ConnContext = func(ctx context.Context, conn net.Conn) context.Context { return context.WithValue(ctx, c, conn) }
	server.Start()
	return strings.Replace(url, "http://"+host, server.URL, 1), func() {
		server.CloseClientConnections()
		server.Close()
		transport.CloseIdleConnections()
	}
}

func (c *cutter) count() cuts {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.cuts
}

// Accept implements net.Listener.
func (c *cutter) Accept() (net.Conn, error) {
	conn, err := c.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &cutConn{Conn: conn, cutter: c, left: new(0)}, nil
}

// A cutConn is a client's connection. Its fields describe the current request.
type cutConn struct {
	net.Conn
	cutter *cutter

	left          *int
	writes, cutAt int // cutAt is the number of the write to cut; write 0 has the headers
	closed        bool
}

// plan chooses where to cut the response to a request of a call. A response that ends before that point stays whole.
func (c *cutConn) plan(call string) {
	c.cutter.mu.Lock()
	defer c.cutter.mu.Unlock()
	if c.cutter.left[call] == nil {
		c.cutter.left[call] = new(1 + rand.N(maxCuts))
	}
	c.left, c.writes, c.cutAt = c.cutter.left[call], 0, rand.N(1+rand.N(16))
	if *c.left > 0 && c.cutAt == 0 { // the cut may also come while the client waits
		time.AfterFunc(rand.N(100*time.Millisecond), func() { c.cut(true) })
	}
}

func (c *cutConn) Write(p []byte) (int, error) {
	c.cutter.mu.Lock()
	due, first := *c.left > 0 && c.writes == c.cutAt, c.writes == 0
	c.writes++
	c.cutter.mu.Unlock()
	if !due {
		return c.Conn.Write(p)
	}
	n, _ := c.Conn.Write(p[:rand.N(len(p))]) // the connection ends anyway
	c.cut(first && !bytes.Contains(p[:n], []byte("\r\n\r\n")))
	return n, net.ErrClosed
}

func (c *cutConn) cut(inHead bool) {
	c.cutter.mu.Lock()
	defer c.cutter.mu.Unlock()
	if c.closed {
		return
	}
	c.closed = true
	*c.left--
	if inHead {
		c.cutter.cuts.head++
	} else {
		c.cutter.cuts.body++
	}
	if rand.N(2) == 0 {
		_ = c.Conn.(*net.TCPConn).SetLinger(0) // makes Close send a reset
	}
	_ = c.Close()
}
