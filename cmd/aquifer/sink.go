package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/l8"
)

// sinkCommand runs a target, a webhook receiver and a WebSocket backend for trying a node.
type sinkCommand struct {
	Listen string        `default:":9000" placeholder:"HOST:PORT" help:"Where to listen (default: ${default})."`
	Delay  time.Duration `placeholder:"TIME" help:"How long to wait before each response, such as 200ms."`
}

// sinkGrace is the time that open requests get to finish when the sink shuts down.
const sinkGrace = 5 * time.Second

func (c *sinkCommand) Run(p *process) error {
	if c.Delay < 0 {
		return fail(exitUsage, "--delay must not be negative, got %v", c.Delay)
	}
	ctx, stop := p.signalContext()
	defer stop()
	var lc net.ListenConfig
	l, err := lc.Listen(ctx, "tcp", c.Listen)
	if err != nil {
		return fail(exitFailed, "--listen: %w", err)
	}
	_, _ = fmt.Fprintf(p.stderr, "listening on %s\n", l.Addr()) // a failed write to stderr cannot be reported
	server := &http.Server{Handler: &sink{out: p.stdout, delay: c.Delay}, ReadHeaderTimeout: 10 * time.Second}
	closed := make(chan error, 1)
	context.AfterFunc(ctx, func() {
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), sinkGrace)
		defer cancel()
		closed <- server.Shutdown(last)
	})
	if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
		return err
	}
	return <-closed
}

// sink is an HTTP handler that logs each request before it responds.
type sink struct {
	delay time.Duration

	mu  sync.Mutex // serializes writes to out
	out io.Writer
}

// arrival is the log line of a request or of a WebSocket command. Absent fields are omitted.
type arrival struct {
	At       int64  `json:"at"` // Unix ms
	Method   string `json:"method"`
	Path     string `json:"path"`
	Job      string `json:"job_id,omitzero"`
	Attempt  int    `json:"attempt,omitzero"`
	Node     string `json:"node,omitzero"`
	Delivery string `json:"delivery_id,omitzero"`
	Session  string `json:"session_id,omitzero"`
	Message  string `json:"message_id,omitzero"`
	Bytes    int64  `json:"body_bytes"`
}

func (s *sink) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if offersSubprotocol(r) || strings.EqualFold(r.Header.Get("Upgrade"), "websocket") {
		s.serveWebSocket(w, r)
		return
	}
	if r.URL.Path == l8.MetadataPath { // a node's probe is neither a job nor a webhook
		http.NotFound(w, r)
		return
	}
	n, err := io.Copy(io.Discard, r.Body)
	if err != nil {
		return // the sender is gone
	}
	attempt, _ := strconv.Atoi(r.Header.Get("X-Aqueduct-Attempt")) // absent on webhook deliveries
	err = s.logArrival(r, arrival{
		Attempt: attempt, Bytes: n,
		Job: r.Header.Get("X-Aqueduct-Job-Id"), Node: r.Header.Get("X-Aqueduct-Node-Id"), Delivery: r.Header.Get("X-Aqueduct-Delivery-Id"),
	})
	if err != nil {
		http.Error(w, "cannot log the request", http.StatusInternalServerError)
		return
	}
	if !ctxtime.Sleep(r.Context(), s.delay) {
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = io.WriteString(w, `{"ok":true}`+"\n") // fails only if the client has disconnected
}

// logArrival adds the time and the request line to a, and prints it.
func (s *sink) logArrival(r *http.Request, a arrival) error {
	a.At, a.Method, a.Path = time.Now().UnixMilli(), r.Method, r.URL.RequestURI()
	s.mu.Lock()
	defer s.mu.Unlock()
	return printJSON(s.out, a)
}

func (*sinkCommand) examples() string {
	return `Examples:
  aquifer sink
  aquifer job submit --url http://localhost:9000/call --webhook http://localhost:9000/hook --wait
  aquifer sink --listen :9001 --delay 2s

The sink responds to every request with 200. It first prints the request as a line of JSON on standard
output: the arrival time, method and path, and the job ID, attempt number, delivery ID and node ID from
the request's headers. The exception is a node's L8 discovery, which gets 404 and is not printed.

It is also a WebSocket backend at every path. It logs each command in the same way, sends an ack, and
after --delay returns the payload in an event. Without the subprotocol aqueduct.v1, it echoes each message:
  aquifer ws connect --upstream ws://localhost:9000
  aquifer ws connect --upstream ws://localhost:9000 --raw
`
}
