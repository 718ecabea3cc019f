package main

import (
	"io"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

// faultyLink relays TCP connections to one address, and can lose data and cut them.
type faultyLink struct {
	t    *testing.T
	addr string
	lost atomic.Int64 // bytes discarded

	mu    sync.Mutex // guards conns
	conns []*linkConn
}

// linkConn is the caller's end of a relayed connection.
type linkConn struct {
	net.Conn
	link  *faultyLink
	muted atomic.Bool
}

func (c *linkConn) Write(b []byte) (int, error) {
	if c.muted.Load() {
		c.link.lost.Add(int64(len(b)))
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func reservedAddr(t *testing.T) string {
	t.Helper()
	addr, err := port.Take()
	if err != nil {
		t.Fatal(err)
	}
	return addr
}

func newFaultyLink(t *testing.T, to string) *faultyLink {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := &faultyLink{t: t, addr: ln.Addr().String()}
	t.Cleanup(func() {
		ln.Close()
		l.cut()
	})
	go func() {
		for {
			conn, err := ln.Accept()
			if err != nil {
				return
			}
			go l.relay(&linkConn{Conn: conn, link: l}, to)
		}
	}()
	return l
}

func (l *faultyLink) relay(caller *linkConn, to string) {
	defer caller.Close()
	called, err := net.Dial("tcp", to)
	if err != nil {
		return
	}
	l.mu.Lock()
	l.conns = append(l.conns, caller)
	l.mu.Unlock()
	go func() {
		defer called.Close()
		io.Copy(called, caller)
	}()
	io.Copy(caller, called)
}

// loseResponses discards what comes back on the open connections, while requests still arrive. It returns once data has been lost.
func (l *faultyLink) loseResponses() {
	l.t.Helper()
	before := l.lost.Load()
	l.mu.Lock()
	for _, c := range l.conns {
		c.muted.Store(true)
	}
	l.mu.Unlock()
	eventually(l.t, patience, func() string { return "no traffic on the link" }, func() bool { return l.lost.Load() > before })
	_ = pause(l.t.Context(), 300*time.Millisecond) // so that most connections lose something
}

// cut closes the open connections. New ones work.
func (l *faultyLink) cut() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, c := range l.conns {
		c.Close()
	}
	l.conns = nil
}
