package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

// tcpProxy fronts an endpoint. It identifies the caller of each connection and routes the connection through the link between the two.
// It is closed while its backend is down, so that callers get "connection refused" as they would without a proxy.
type tcpProxy struct {
	addr     string // host:port of the proxy
	to       endpoint
	net      *network
	identify func(net.Conn) (endpoint, bool)

	// mu guards the fields below.
	mu      sync.Mutex
	backend string // host:port of the backend
	ln      net.Listener
}

// open starts listening. It does nothing if the proxy is already open.
func (d *tcpProxy) open() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ln != nil {
		return nil
	}
	ln, err := listen(d.addr)
	if err != nil {
		return fmt.Errorf("proxy of %s: %w", d.to, err)
	}
	d.ln = ln
	go d.serve(ln, d.backend)
	return nil
}

// reopen starts listening with another backend. The proxy must be closed.
func (d *tcpProxy) reopen(backend string) error {
	d.mu.Lock()
	d.backend = backend
	d.mu.Unlock()
	return d.open()
}

// close stops listening. Established connections stay open.
func (d *tcpProxy) close() {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.ln != nil {
		d.ln.Close()
		d.ln = nil
	}
}

const acceptRetryEvery = 10 * time.Millisecond

func (d *tcpProxy) serve(ln net.Listener, backend string) {
	for {
		c, err := ln.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		}
		if err != nil { // out of file descriptors
			<-time.After(acceptRetryEvery)
			continue
		}
		go d.admit(c, backend)
	}
}

func (d *tcpProxy) admit(c net.Conn, backend string) {
	from, known := d.identify(c)
	if !known { // the socket is already closed, or belongs to no node
		c.Close()
		return
	}
	var dialer net.Dialer
	behind, err := dialer.DialContext(context.Background(), "tcp", backend)
	if err != nil {
		c.Close()
		return
	}
	d.net.link(from, d.to).join(c, behind)
}

// always returns a caller lookup for a proxy that only p uses.
func always(p endpoint) func(net.Conn) (endpoint, bool) {
	return func(net.Conn) (endpoint, bool) { return p, true }
}
