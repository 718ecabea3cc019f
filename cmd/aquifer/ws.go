package main

import (
	"bufio"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/display"
	wsclient "github.com/aquifer-fleet/aquifer/websocket/client"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// wsCommand groups the commands for WebSocket sessions.
type wsCommand struct {
	Connect wsConnectCommand `cmd:"" help:"Open or resume a session: send each input line as a command and print what comes back."`
	Append  wsAppendCommand  `cmd:"" help:"Write a message into a session, as a server does."`
	List    wsListCommand    `cmd:"" help:"List the sessions that have a transcript."`
	Export  wsExportCommand  `cmd:"" help:"Print a session's transcript as JSON lines."`
	Delete  wsDeleteCommand  `cmd:"" help:"Delete a session's transcript, or all of a user's."`
}

// wsConnectCommand is the interactive client.
type wsConnectCommand struct {
	Upstream        nonEmpty        `placeholder:"URL" help:"The backend's ws or wss URL (default: the node's AQUIFER_WS_DEFAULT_UPSTREAM)."`
	Raw             bool            `help:"The backend is a plain WebSocket server that does not speak aqueduct.v1."`
	AllowUnrecorded bool            `help:"Continue without recording while the node's store is unavailable."`
	Session         nonEmpty        `placeholder:"ID" help:"The session to open or resume (default: a new random one)."`
	Inbox           bool            `help:"Connect to no backend, and only receive what servers and jobs append."`
	After           protocol.Cursor `xor:"start" placeholder:"CURSOR" help:"Replay only what follows this cursor (default: everything)."`
	From            protocol.Cursor `xor:"start" placeholder:"CURSOR" help:"Like --after, but replay everything if the cursor is gone."`
	Last            *int            `xor:"start" placeholder:"N" help:"Replay only the last N messages."`
	Header          []string        `sep:"none" placeholder:"'NAME: VALUE'" help:"A header for the handshake. May be repeated."`
	Wait            time.Duration   `default:"1s" placeholder:"TIME" help:"After the input ends, exit once nothing has arrived for this long (default: ${default})."`
	JSON            bool            `name:"json" help:"Print each message as a line of JSON."`
	Target          nodeFlags       `embed:""`
}

func (c *wsConnectCommand) Run(p *process) error {
	cfg, err := c.config()
	if err != nil {
		return err
	}
	ctx, stop := p.signalContext()
	defer stop()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	con := &wsConsole{out: p.stdout, errs: p.stderr, asJSON: c.JSON, raw: c.Raw, wait: c.Wait, stop: cancel}
	con.started = time.Now()
	cfg.OnRetry = con.retrying
	if con.client, err = wsclient.New(cfg); err != nil {
		return fail(exitUsage, "%w", err)
	}
	go con.sendLines(ctx, p.stdin) // a blocked read ends only with the process
	err = con.client.Run(ctx, con.handle)
	if con.opened {
		fmt.Fprintf(p.stderr, "resume with --session %s --after %s\n", display.ShellWord(cfg.SessionID), con.client.Cursor())
	}
	return c.explain(err, len(con.client.Pending()))
}

func (c *wsConnectCommand) config() (wsclient.Config, error) {
	cfg := wsclient.Config{
		SessionID: cmp.Or(string(c.Session), rand.Text()), Upstream: string(c.Upstream), Raw: c.Raw, After: c.After, Header: http.Header{},
		AllowUnrecorded: c.AllowUnrecorded, From: c.From, Inbox: c.Inbox,
	}
	if c.Last != nil {
		if cfg.Last = *c.Last; cfg.Last < 1 {
			return cfg, fail(exitUsage, "--last must be at least 1, got %d", cfg.Last)
		}
	}
	if c.Session == "" && (c.Last != nil || !c.From.IsZero()) {
		return cfg, fail(exitUsage, "--last and --from need the --session whose history to replay")
	}
	if c.Wait < 0 {
		return cfg, fail(exitUsage, "--wait must not be negative, got %v", c.Wait)
	}
	if c.Session == "" && !c.After.IsZero() {
		return cfg, fail(exitUsage, "--after needs the --session that the cursor belongs to")
	}
	headers, err := parseHeaders(c.Header)
	if err != nil {
		return cfg, err
	}
	for name, value := range headers {
		cfg.Header.Set(name, value)
	}
	cfg.URL, err = url.JoinPath(strings.TrimSuffix(c.Target.url(), "/websocket"), "websocket")
	if err != nil {
		return cfg, fail(exitUsage, "--server or %s must be a URL, got %q", serverVar, c.Target.shown())
	}
	return cfg, nil
}

// explain turns the end of a session into an exit code and a message that says what to do.
func (c *wsConnectCommand) explain(err error, unrecorded int) error {
	if _, gap := errors.AsType[*wsclient.GapError](err); gap {
		return fmt.Errorf("%w\nLeave out --after to replay what the transcript still holds", err)
	}
	if rejected, ok := errors.AsType[*wsclient.HandshakeError](err); ok {
		if rejected.Status == http.StatusUnauthorized {
			return explainToken(rejected.Detail)
		}
		return fail(exitUsage, "the node at %s: %s", c.Target.shown(), printable(rejected.Error()))
	}
	if refused, ok := errors.AsType[*wsclient.RefusedError](err); ok {
		return fmt.Errorf("%w\nPass the backend's credentials with --header", refused)
	}
	if closed, ok := errors.AsType[*wsclient.CloseError](err); ok {
		return fmt.Errorf("the session was %s", printable(closed.Error()))
	}
	switch {
	case err != nil && !errors.Is(err, context.Canceled):
		return c.Target.explain(err)
	case unrecorded > 0:
		return fmt.Errorf("the node has not confirmed %s", plural(unrecorded, "command"))
	default:
		return nil
	}
}

// wsConsole connects a session to a terminal or a pipe.
type wsConsole struct {
	client      *wsclient.Client
	out, errs   io.Writer
	asJSON, raw bool
	started     time.Time
	wait        time.Duration
	stop        context.CancelCauseFunc
	opened      bool // a node has sent a message; owned by the client's Run

	mu                  sync.Mutex // guards all below, which decide when to exit
	inputEnded, sent    bool
	replayed, connected bool // states of the current connection
	quiet               *time.Timer
}

// maxLineBytes leaves the rejection of a long line to the client, which names the limit.
const maxLineBytes = 16 << 20

// sendLines sends each non-blank line as a command: JSON as it is, anything else as a JSON string or as raw text.
func (con *wsConsole) sendLines(ctx context.Context, in io.Reader) {
	lines := bufio.NewScanner(in)
	lines.Buffer(nil, maxLineBytes)
	sent := false
	for n := 1; lines.Scan(); n++ {
		payload := lines.Bytes()
		if strings.TrimSpace(lines.Text()) == "" {
			continue
		}
		if con.raw {
			payload = protocol.RawPayload(payload, false)
		} else if !json.Valid(payload) {
			payload, _ = json.Marshal(lines.Text()) // a string always encodes
		}
		if _, err := con.client.Send(ctx, wsclient.Command{Payload: payload}); err != nil {
			con.stop(fail(exitUsage, "input line %d: %w", n, err))
			return
		}
		sent = true
	}
	if err := lines.Err(); err != nil {
		con.stop(fail(exitFailed, "read the input: %w", err))
	}
	con.update(func() { con.inputEnded, con.sent = true, sent })
}

// update applies a change. It then restarts the countdown to the exit if nothing is outstanding, and stops it otherwise.
func (con *wsConsole) update(change func()) {
	con.mu.Lock()
	defer con.mu.Unlock()
	change()
	if con.quiet != nil {
		con.quiet.Stop()
	}
	if con.inputEnded && con.replayed && (con.connected || !con.sent) && len(con.client.Pending()) == 0 {
		con.quiet = time.AfterFunc(con.wait, func() { con.stop(nil) })
	}
}

func (con *wsConsole) handle(e protocol.Envelope) error {
	con.opened = true
	defer con.update(func() {
		if e.Type == protocol.TypeStatus {
			con.replayed = con.replayed || e.State == protocol.StateReplayComplete || e.State == protocol.StateUnrecorded
			con.connected = e.State == protocol.StateConnected || con.connected && e.State != protocol.StateReconnecting
		}
	})
	return printEnvelope(con.out, e, con.asJSON)
}

// retrying reports a lost connection. It gives up if no node was ever there, which is likelier a wrong address than a restart.
func (con *wsConsole) retrying(cause error, delay time.Duration) {
	if network, ok := errors.AsType[*net.OpError](cause); ok && network.Op == "dial" && !con.opened {
		con.stop(cause)
		return
	}
	if errors.Is(cause, context.DeadlineExceeded) && !con.opened {
		con.stop(fmt.Errorf("%w to the handshake", errNoResponse))
		return
	}
	if time.Since(con.started) > maxNodeWait && !con.opened {
		con.stop(fail(exitTryLater, "no session after %v: %s", maxNodeWait, printable(cause.Error())))
		return
	}
	con.update(func() { con.replayed, con.connected = false, false })
	fmt.Fprintf(con.errs, "%s; reconnecting in %v\n", printable(cause.Error()), delay.Round(10*time.Millisecond))
}

func (*wsConnectCommand) examples() string {
	return `Examples:
  aquifer sink &
  aquifer ws connect --upstream ws://localhost:9000 --session demo
  echo '{"text":"hello"}' | aquifer ws connect --upstream ws://localhost:9000 --session demo --json
  aquifer ws connect --upstream ws://localhost:9000 --session demo </dev/null
  aquifer ws connect --inbox --session notices --last 10

Each input line is the payload of one command: JSON as it is, anything else as a string. Without
input, it only replays. The command reconnects by itself and resumes where it was, so try restarting
the node meanwhile. Ctrl-C or Ctrl-D leaves the session and prints the flags that resume it.
`
}
