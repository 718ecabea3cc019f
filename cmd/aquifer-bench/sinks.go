package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"sync"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/node/l8"
)

// The file descriptors that the sinks' process inherits.
const (
	targetFile = 3 + iota
	receiverFile
	eventsFile
)

// sinksCmd runs the target and the webhook receiver. Both respond immediately and report each request to the harness.
type sinksCmd struct {
	Body        int    `help:"Size of a job's body in bytes." required:""`
	Certificate string `help:"PEM file with a certificate and its key. Turns TLS on."`
	HTTP2       bool   `name:"http2" help:"Serve HTTP/2 with net/http. Needs --certificate."`
}

// The sinks' response to every request.
const (
	okBody     = `{"ok":true}`
	okResponse = "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: 11\r\n\r\n" + okBody
)

// Run serves until ctx ends.
func (c *sinksCmd) Run(ctx context.Context) error {
	clk, err := newClock()
	if err != nil {
		return err
	}
	target, err := c.listener(targetFile)
	if err != nil {
		return err
	}
	receiver, err := c.listener(receiverFile)
	if err != nil {
		return err
	}
	events := os.NewFile(eventsFile, "events")
	defer events.Close()
	out := &eventWriter{w: events}
	body := jobBody(c.Body)

	group, ctx := errgroup.WithContext(ctx)
	group.Go(func() error { return out.run(ctx) })
	group.Go(func() error {
		return c.serve(ctx, target, func(m *message) { out.add(callEvent(clk.now(), m, body), false) })
	})
	group.Go(func() error {
		return c.serve(ctx, receiver, func(m *message) { out.add(webhookEvent(clk.now(), m), true) })
	})
	return group.Wait()
}

func (c *sinksCmd) listener(fd uintptr) (net.Listener, error) {
	f := os.NewFile(fd, "listener")
	defer f.Close() // the listener has a copy
	ln, err := net.FileListener(f)
	if err != nil {
		return nil, fmt.Errorf("listener inherited as file %d (only aquifer-bench itself starts this command): %w", fd, err)
	}
	if c.HTTP2 {
		return tlsListener(ln, c.Certificate, "h2", "http/1.1")
	}
	return tlsListener(ln, c.Certificate)
}

// serve passes each request on ln to saw, until ctx ends.
func (c *sinksCmd) serve(ctx context.Context, ln net.Listener, saw func(*message)) error {
	if c.HTTP2 {
		return serveHTTP2(ctx, ln, saw)
	}
	return serve(ctx, ln, replyOK(saw))
}

func callEvent(at int64, m *message, want []byte) event {
	e := event{kind: harness.Called, at: at, attempt: m.attempt, seq: seqOf(m.path()), job: m.job}
	if e.job == 0 || !bytes.Equal(m.body, want) {
		e.flags |= altered
	}
	return e
}

func webhookEvent(at int64, m *message) event {
	e := event{kind: harness.Delivered, at: at, seq: seqOf(m.path()), job: idTail(field(m.body, "job_id"))}
	if e.job == 0 {
		e.flags |= altered
	}
	if string(field(m.body, "status")) != "completed" {
		e.flags |= jobFailed
	}
	return e
}

// seqOf parses the job's number from the last element of a path. If that fails, it returns a number that no run uses.
func seqOf(path []byte) uint32 {
	n, err := strconv.ParseUint(string(path[bytes.LastIndexByte(path, '/')+1:]), 10, 32)
	if err != nil {
		return 1<<32 - 1
	}
	return uint32(n)
}

// replyOK returns a handler that passes each request to saw and responds with okResponse. It does not pass on a node's L8 probe.
func replyOK(saw func(*message)) func(*message) []byte {
	fine := []byte(okResponse)
	return func(m *message) []byte {
		if string(m.path()) != l8.MetadataPath {
			saw(m)
		}
		return fine
	}
}

// serve responds to every request on ln with the result of reply, until ctx ends.
func serve(ctx context.Context, ln net.Listener, reply func(*message) []byte) error {
	stop := context.AfterFunc(ctx, func() { ln.Close() })
	defer stop()
	var conns sync.WaitGroup
	for {
		conn, err := ln.Accept()
		if ctx.Err() != nil {
			if err == nil {
				conn.Close()
			}
			conns.Wait()
			return nil
		}
		if err != nil {
			return fmt.Errorf("accept: %w", err)
		}
		conns.Go(func() { serveConn(ctx, conn, reply) })
	}
}

// serveConn serves one connection. It ignores connection errors, because the dispatcher may close a connection at any time. A request
// that the dispatcher does not retry shows up as a lost job.
func serveConn(ctx context.Context, conn net.Conn, reply func(*message) []byte) {
	stop := context.AfterFunc(ctx, func() { conn.Close() })
	defer stop()
	defer conn.Close()
	in := bufio.NewReader(conn)
	var m message
	for !m.last {
		if err := m.read(in); err != nil {
			return
		}
		if _, err := conn.Write(reply(&m)); err != nil {
			return
		}
	}
}
