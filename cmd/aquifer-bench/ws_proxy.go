package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"net/http/pprof"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

const (
	wsSubprotocol    = "aqueduct.v1"
	wsUpstreamHeader = "X-Aqueduct-Upstream-URL"
)

// wsProxyCmd is the baseline of the ws command: a proxy on the node's WebSocket library that copies
// messages both ways. It does not parse, record or ping.
type wsProxyCmd struct {
	Listen string `required:"" help:"host:port to listen on."`
}

// Run serves until ctx ends.
func (c *wsProxyCmd) Run(ctx context.Context) error {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /", proxySession)
	mux.Handle("GET /debug/pprof/heap", pprof.Handler("heap"))
	return serveWithReady(ctx, c.Listen, mux)
}

func proxySession(w http.ResponseWriter, r *http.Request) {
	ctx, protocols := r.Context(), []string{wsSubprotocol}
	backend, _, err := websocket.Dial(ctx, r.Header.Get(wsUpstreamHeader), &websocket.DialOptions{Subprotocols: protocols}) //nolint:bodyclose // Dial closes it
	if err != nil {
		http.Error(w, err.Error(), http.StatusBadGateway)
		return
	}
	client, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: protocols})
	if err != nil {
		_ = backend.CloseNow() // Accept has sent the error
		return
	}
	go copyMessages(backend, client)
	copyMessages(client, backend)
}

// copyMessages copies until either connection fails, then closes both.
func copyMessages(to, from *websocket.Conn) {
	defer to.CloseNow()   //nolint:errcheck // the session is over
	defer from.CloseNow() //nolint:errcheck // the session is over
	for {
		kind, message, err := from.Read(context.Background())
		if err != nil || to.Write(context.Background(), kind, message) != nil {
			return
		}
	}
}

// wsBackendCmd is the backend of the ws command. It responds to each command with an ack and an event.
type wsBackendCmd struct {
	Listen string `required:"" help:"host:port to listen on."`
}

// Run serves until ctx ends.
func (c *wsBackendCmd) Run(ctx context.Context) error {
	mux := http.NewServeMux()
	mux.HandleFunc("GET /echo", echoSession)
	mux.HandleFunc("GET /subscribe", subscribeBackend)
	return serveWithReady(ctx, c.Listen, mux)
}

func echoSession(w http.ResponseWriter, r *http.Request) {
	conn, err := websocket.Accept(w, r, &websocket.AcceptOptions{Subprotocols: []string{wsSubprotocol}})
	if err != nil {
		return // Accept has sent the error
	}
	defer conn.CloseNow() //nolint:errcheck // the session is over
	ctx := context.Background()
	backend := echoBackend{send: func(message []byte) error { return conn.Write(ctx, websocket.MessageText, message) }}
	for {
		_, command, err := conn.Read(ctx)
		if err != nil || backend.respond(command) != nil {
			return
		}
	}
}

// echoBackend is the backend of one session.
type echoBackend struct {
	send    func(message []byte) error
	message []byte // reused
}

// respond sends a command's ack, and then its event.
func (b *echoBackend) respond(command []byte) error {
	id := field(command, "message_id")
	b.message = fmt.Appendf(b.message[:0], `{"type":"ack","message_id":"%s"}`, id)
	if err := b.send(b.message); err != nil {
		return err
	}
	b.message = fmt.Appendf(b.message[:0], `{"type":"event","message_id":"e%s","caused_by":"%s","payload":%s}`, id, id, wsPayload)
	return b.send(b.message)
}

// serveWithReady serves mux and GET /ready until ctx ends.
func serveWithReady(ctx context.Context, addr string, mux *http.ServeMux) error {
	mux.HandleFunc("GET /ready", func(http.ResponseWriter, *http.Request) {})
	var lc net.ListenConfig
	ln, err := lc.Listen(ctx, "tcp", addr)
	if err != nil {
		return fmt.Errorf("listen: %w", err)
	}
	return harness.Serve(ctx, ln, mux)
}
