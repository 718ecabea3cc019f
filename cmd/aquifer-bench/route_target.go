package main

import (
	"bufio"
	"bytes"
	"context"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"slices"
	"strconv"
	"time"

	"golang.org/x/sync/errgroup"
)

// routeTargetCmd is a mock of OpenAI's chat completions, or of a site.
type routeTargetCmd struct {
	Listen      string `required:"" help:"host:port for HTTP/1.1."`
	ListenHTTP2 string `name:"listen-http2" help:"host:port for TLS and HTTP/2."`
	Certificate string `help:"PEM file with the certificate and key for --listen-http2."`
	Body        int    `required:"" help:"Size of a request's body in bytes."`
	Tokens      int    `required:"" help:"Output tokens of a response. A stream has one event for each."`
	Streams     int    `help:"Respond with streams, which start when this many are open."`
	Events      int    `help:"Events a second in each stream."`
	Steps       bool   `help:"Start each stream at the next step instead, as a server with continuous batching does."`
	Reencoded   bool   `help:"Accept a body of up to twice the size, or a tenth less, because the proxy encodes it again."`
	Web         bool   `help:"Serve a page of --body bytes instead."`
	Chunked     bool   `help:"Send the page in chunks."`

	opened chan chatStream
}

// chatStream is a response whose head has been sent. If a write fails, the client reports the missing events.
type chatStream struct {
	send func(events []byte)
	end  func()
}

// Run serves until ctx ends.
func (c *routeTargetCmd) Run(ctx context.Context) error {
	c.opened = make(chan chatStream)
	group, ctx := errgroup.WithContext(ctx)
	// The HTTP/2 listener opens first, because the other one reports readiness.
	for _, server := range []struct {
		addr  string
		serve func(net.Listener) error
	}{{c.ListenHTTP2, c.serveHTTP2}, {c.Listen, c.serveHTTP1}} {
		if server.addr == "" {
			continue
		}
		ln, err := net.Listen("tcp", server.addr)
		if err != nil {
			return fmt.Errorf("listen: %w", err)
		}
		context.AfterFunc(ctx, func() { ln.Close() })
		group.Go(func() error { return server.serve(ln) })
	}
	if c.Steps {
		group.Go(func() error { return c.sendSteps(ctx) })
	} else if c.Streams > 0 {
		group.Go(func() error { return c.sendEvents(ctx) })
	}
	return group.Wait()
}

// response returns the header and the body of a response. A stream has no body yet.
func (c *routeTargetCmd) response() (http.Header, []byte) {
	if c.Web {
		return page(c.Body)
	}
	if c.Streams > 0 {
		return chatHeader("text/event-stream; charset=utf-8"), nil
	}
	header, body := chatHeader("application/json"), chatCompletion(c.Body, c.Tokens)
	header.Set("Content-Length", strconv.Itoa(len(body)))
	return header, body
}

// serveHTTP1 avoids net/http, because the target shares the CPUs with the proxy.
func (c *routeTargetCmd) serveHTTP1(ln net.Listener) error {
	header, body := c.response()
	if c.Streams > 0 || c.Chunked {
		header.Set("Transfer-Encoding", "chunked")
	}
	if c.Chunked {
		header.Del("Content-Length")
		body = inChunks(body)
	}
	response := bytes.NewBufferString("HTTP/1.1 200 OK\r\n")
	if err := header.Write(response); err != nil {
		return err
	}
	response.WriteString("\r\n" + string(body))
	for {
		nc, err := ln.Accept()
		if err != nil {
			return fmt.Errorf("accept: %w", err)
		}
		go c.serveConn(nc, response.Bytes())
	}
}

// serveConn ignores write errors, because the next read fails too.
func (c *routeTargetCmd) serveConn(nc net.Conn, response []byte) {
	defer nc.Close()
	var m message
	for in := bufio.NewReader(nc); m.read(in) == nil; {
		switch {
		case is(m.path(), "/ready"), is(m.path(), "/health"): // vllm-router checks the second
			_, _ = io.WriteString(nc, okResponse)
		case c.Web && is(m.path(), pagePath):
			_, _ = nc.Write(response)
		case !is(m.path(), chatPath) || !c.accepts(len(m.body)):
			_, _ = io.WriteString(nc, "HTTP/1.1 400 Wrong path or body length\r\nContent-Length: 0\r\n\r\n")
		default:
			_, _ = nc.Write(response)
			if c.Streams > 0 {
				c.opened <- chunkedStream(nc)
			}
		}
	}
}

func (c *routeTargetCmd) accepts(size int) bool {
	return size == c.Body || c.Reencoded && size >= c.Body*9/10 && size <= 2*c.Body
}

// chunkedStream sends each chunk with one write.
func chunkedStream(w io.Writer) chatStream {
	var chunk []byte
	return chatStream{
		send: func(events []byte) {
			chunk = append(strconv.AppendInt(chunk[:0], int64(len(events)), 16), "\r\n"...)
			chunk = append(append(chunk, events...), "\r\n"...)
			_, _ = w.Write(chunk)
		},
		end: func() { _, _ = io.WriteString(w, "0\r\n\r\n") },
	}
}

// serveHTTP2 rejects other versions of HTTP, so a run succeeds only if the proxy used HTTP/2.
func (c *routeTargetCmd) serveHTTP2(ln net.Listener) error {
	header, body := c.response()
	server := http.Server{ReadHeaderTimeout: time.Minute, Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if n, _ := io.Copy(io.Discard, r.Body); r.ProtoMajor != 2 || r.URL.Path != chatPath || n != int64(c.Body) {
			problem := fmt.Sprintf("got %s %s with %d bytes, want HTTP/2.0 %s with %d", r.Proto, r.URL.Path, n, chatPath, c.Body)
			http.Error(w, problem, http.StatusBadRequest)
			return
		}
		maps.Copy(w.Header(), header)
		if c.Streams == 0 {
			_, _ = w.Write(body) // the client checks what arrives
			return
		}
		control, ended := http.NewResponseController(w), make(chan struct{})
		send := func(events []byte) {
			_, _ = w.Write(events)
			_ = control.Flush()
		}
		send(nil)
		c.opened <- chatStream{send: send, end: func() { close(ended) }}
		<-ended
	})}
	return server.ServeTLS(ln, c.Certificate, c.Certificate)
}

// sendEvents sends each stream its first event when it opens. When all are open, it serves them in turn at even intervals. It skips
// nothing if it falls behind, and one stream's events stay apart, so a proxy cannot merge them unless it falls behind too.
func (c *routeTargetCmd) sendEvents(ctx context.Context) error {
	clk, err := newClock()
	if err != nil {
		return err
	}
	e, streams := []byte(chatEvent), make([]chatStream, c.Streams)
	send := func(stream, position int) {
		stampEvent(e, stream, position, clk.now())
		streams[stream].send(e)
	}
	for i := range streams {
		select {
		case streams[i] = <-c.opened:
			send(i, 0)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	start, timer := time.Now(), time.NewTimer(0)
	for n := range c.Streams * (c.Tokens - 1) {
		if early := time.Duration(n)*time.Second/time.Duration(c.Streams*c.Events) - time.Since(start); early > 0 {
			timer.Reset(early)
			select {
			case <-timer.C:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
		send(n%c.Streams, 1+n/c.Streams)
	}
	last := lastEvents(c.Body, c.Tokens)
	for _, s := range streams {
		s.send(last)
		s.end()
	}
	return nil
}

// sendSteps sends one event to every open stream at each step. It does not catch up after a late step, because a
// proxy could then merge a stream's events.
func (c *routeTargetCmd) sendSteps(ctx context.Context) error {
	type running struct {
		chatStream
		id, sent int
	}
	var streams []*running
	var step <-chan time.Time // nil while no stream is open
	e, last := []byte(chatEvent), lastEvents(c.Body, c.Tokens)
	for id := 0; ; {
		select {
		case s := <-c.opened:
			streams, id = append(streams, &running{chatStream: s, id: id}), id+1
		case <-step:
			for _, s := range streams {
				stampEvent(e, s.id, s.sent, 0)
				s.send(e)
				if s.sent++; s.sent == c.Tokens {
					s.send(last)
					s.end()
				}
			}
			streams, step = slices.DeleteFunc(streams, func(s *running) bool { return s.sent == c.Tokens }), nil
		case <-ctx.Done():
			return ctx.Err()
		}
		if step == nil && len(streams) > 0 {
			step = time.After(time.Second / time.Duration(c.Events))
		}
	}
}
