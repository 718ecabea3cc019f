package client

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/http/httpguts"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// Config describes a session. URL and SessionID are required; a zero value elsewhere selects the default.
type Config struct {
	// URL is the node or a load balancer before the nodes, with the scheme ws, wss, http or https. An empty path means /websocket.
	URL string
	// SessionID names the transcript. Anyone who knows it can replay the session.
	SessionID string
	// Upstream is the backend's ws or wss URL. Empty means the node's AQUIFER_WS_DEFAULT_UPSTREAM.
	Upstream string
	// Raw means that the backend does not speak aqueduct.v1. [protocol.RawPayload] and [protocol.RawMessage] convert its
	// messages that are not JSON. It is offered Subprotocols, and the status connected names its choice.
	Raw          bool
	Subprotocols []string
	// After is the cursor to resume from. Zero replays everything that the transcript holds.
	After protocol.Cursor
	// From is like After, but if the transcript no longer has that cursor, the node replays what it holds. Last replays
	// only that many of the newest messages. At most one of the three may be set.
	From protocol.Cursor
	Last int
	// Inbox means that the session has no backend. It only receives what servers and jobs append.
	Inbox bool
	// Live asks for the messages of [protocol.TypeJob], which show the session's live jobs, and allows [Client.Cancel].
	Live bool
	// AllowUnrecorded keeps the session working while the node's store is unavailable, if the node allows that too. The handler
	// then gets the status unrecorded, and maybe_executed for each unconfirmed command that is not safe to resend.
	AllowUnrecorded bool
	// Token authenticates the client to the node, and does not reach the backend. Empty means the variable AQUIFER_TOKEN.
	Token string
	// Header is sent with each handshake. The node forwards it to the backend.
	Header http.Header
	// Authorization, if set, returns that header for each handshake, so that a renewed token is used.
	Authorization func() string
	// HTTPClient makes the handshakes. Nil means http.DefaultClient.
	HTTPClient *http.Client //nolint:forbidigo // this runs on the user's side, not in a node

	// MinBackoff (250 ms) doubles with each failure in a row up to MaxBackoff (30 s). The client waits for a random time
	// between half of that and all of it, on top of any Retry-After or retry_after_ms. After a 503 with Retry-After, it
	// doubles at most four times.
	MinBackoff, MaxBackoff time.Duration
	// HandshakeTimeout (15 s) bounds one attempt to connect.
	HandshakeTimeout time.Duration
	// IdleTimeout is how long a connection may carry neither data nor a ping before it counts as lost. The default is 20 s, or
	// 10 s with an unconfirmed command. Until the first heartbeat, as in a front door's waiting room, it is 60 s.
	IdleTimeout time.Duration
	// MaxPending (1,024) is how many commands may be unrecorded before Send blocks.
	MaxPending int
	// MaxMessageBytes (1 MiB) is the largest command that Send accepts. Match the node's AQUIFER_WS_MAX_MESSAGE_BYTES.
	MaxMessageBytes int

	// OnRetry, if set, is called by Run after a lost connection or a failed handshake, with the time until the next attempt.
	OnRetry func(cause error, delay time.Duration)
}

// complete checks the configuration and fills in the defaults.
func (c Config) complete() (Config, error) {
	if n := len(c.SessionID); n == 0 || n > protocol.MaxIDBytes {
		return c, fmt.Errorf("the session ID must have 1 to %d bytes, got %d", protocol.MaxIDBytes, n)
	}
	for _, field := range []struct {
		name  string
		value int64
	}{
		{"MinBackoff", int64(c.MinBackoff)}, {"MaxBackoff", int64(c.MaxBackoff)},
		{"HandshakeTimeout", int64(c.HandshakeTimeout)}, {"IdleTimeout", int64(c.IdleTimeout)},
		{"MaxPending", int64(c.MaxPending)}, {"MaxMessageBytes", int64(c.MaxMessageBytes)}, {"Last", int64(c.Last)},
	} {
		if field.value < 0 {
			return c, fmt.Errorf("%s must not be negative, got %d", field.name, field.value)
		}
	}
	if after, from := !c.After.IsZero(), !c.From.IsZero(); after && from || c.Last > 0 && (after || from) {
		return c, errors.New("only one of After, From and Last may be set")
	}
	if c.Inbox && c.Upstream != "" {
		return c, fmt.Errorf("an inbox has no backend, got the upstream %q", display.URL(c.Upstream))
	}
	c.MinBackoff = cmp.Or(c.MinBackoff, 250*time.Millisecond)
	c.MaxBackoff = cmp.Or(c.MaxBackoff, 30*time.Second)
	c.HandshakeTimeout = cmp.Or(c.HandshakeTimeout, 15*time.Second)
	c.MaxPending = cmp.Or(c.MaxPending, 1024)
	c.MaxMessageBytes = cmp.Or(c.MaxMessageBytes, 1<<20)
	var err error
	c.Header, err = c.handshakeHeader()
	return c, err
}

// handshakeHeader copies Header and adds Upstream and Token. An invalid field would fail every handshake, so it is an error here.
func (c Config) handshakeHeader() (http.Header, error) {
	header := http.Header{}
	maps.Copy(header, c.Header.Clone())
	if c.Upstream != "" {
		header.Set(protocol.HeaderUpstreamURL, c.Upstream)
	}
	if c.Raw {
		header.Set(protocol.HeaderUpstreamProtocol, protocol.UpstreamRaw)
	}
	fallback := strings.TrimSpace(os.Getenv("AQUIFER_TOKEN")) //nolint:forbidigo // this runs on the user's side, not in a node
	if token := cmp.Or(c.Token, header.Get(protocol.HeaderToken), fallback); token != "" {
		header.Set(protocol.HeaderToken, token)
	}
	for name, values := range header {
		if !httpguts.ValidHeaderFieldName(name) || !httpguts.ValidHeaderFieldValue(strings.Join(values, ",")) {
			return nil, fmt.Errorf("the header %q has a character that HTTP does not allow", name)
		}
	}
	return header, nil
}

func parseEndpoint(raw string) (*url.URL, error) {
	u, err := url.Parse(raw)
	if err != nil || u.Host == "" || !slices.Contains([]string{"ws", "wss", "http", "https"}, u.Scheme) {
		return nil, fmt.Errorf("the node's URL must be an absolute ws, wss, http or https URL, got %q", display.URL(raw))
	}
	if u.Path == "" || u.Path == "/" {
		u.Path = "/websocket"
	}
	return u, nil
}

// backoff returns the jittered delay after the given number of earlier failures in a row.
func (c Config) backoff(failures int) time.Duration {
	limit := backoff.Delay(failures, c.MinBackoff, c.MaxBackoff)
	return limit - rand.N(limit/2+1)
}
