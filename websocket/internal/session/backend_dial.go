package session

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/internal/socket"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// response is a backend's response to a handshake. It is zero if there was none.
type response struct {
	status int
	header http.Header
}

func (r response) refused() bool {
	return r.status == http.StatusUnauthorized || r.status == http.StatusForbidden
}

// dial makes one handshake and reports its outcome to the store and the scheduler. It takes the monitor itself.
func (b *backend) dial() (_ *socket.Conn, r response, _ error) {
	start := time.Now() // a slow store must limit the rate too
	var lastID string
	b.mon.Lock()
	b.tracker.RecordOpening()
	if !b.raw {
		lastID = b.recorder.LastEventID()
	}
	b.mon.Unlock()
	if d := b.adopted.Swap(nil); d != nil {
		return d.conn, d.response, nil
	}
	if b.atSite() {
		return b.dialSite()
	}
	conn, resp, reached, err := b.Handshake(b.life.Connecting, lastID, start) //nolint:bodyclose // Dial closes it
	if resp != nil {
		r = response{resp.StatusCode, resp.Header}
	}
	if err != nil {
		b.mon.Lock()
		defer b.mon.Unlock()
		b.tracker.RecordFailedDial(reached && resp == nil)
	}
	return conn, r, err
}

// Handshake opens a connection and reports the outcome to the scheduler. reached means that the backend may have got
// the request. The caller must not hold the monitor.
func (b *backend) Handshake(
	parent context.Context, lastID string, start time.Time,
) (_ *socket.Conn, _ *http.Response, reached bool, _ error) {
	ctx, cancel := context.WithTimeout(parent, b.HandshakeTimeout)
	defer cancel()
	if lastID != "" {
		b.target.Header.Set(protocol.HeaderLastMessageID, escapeID(lastID))
	}
	dialer := b.Dialer
	dialer.Raw, dialer.Subprotocols = b.raw, b.target.Subprotocols
	dialer.DialContext = func(ctx context.Context, network, address string) (net.Conn, error) {
		if b.SessionContext != nil {
			ctx = b.SessionContext(ctx, b.target.Header.Get(protocol.HeaderSessionID))
		}
		conn, err := b.Dialer.DialContext(ctx, network, address)
		reached = err == nil
		return conn, err
	}
	conn, resp, err := dialer.Dial(ctx, b.target.URL, b.target.Header)
	var r response
	if resp != nil {
		r = response{resp.StatusCode, resp.Header}
		// A value that is missing or malformed parses as 0, which Advertise ignores.
		connections, _ := strconv.Atoi(resp.Header.Get(protocol.HeaderMaxConnections))
		rps, _ := strconv.ParseFloat(resp.Header.Get(protocol.HeaderConnectRPS), 64)
		b.Scheduler.Advertise(b.target.Host, connections, rps)
	}
	if err == nil {
		b.Scheduler.Succeeded(b.target.Host, time.Since(start))
		b.Metrics.CountDial(true)
	} else if parent.Err() == nil {
		if !r.refused() && !b.Blocked(err) {
			b.Scheduler.Failed(b.target.Host) // One client's bad credentials must not slow down the others.
		}
		b.Metrics.CountDial(false)
		b.Warn("websocket backend handshake failed", "backend", b.target.Host, "error", err)
	}
	return conn, resp, reached, err
}

// dialSite is dial for a route, which has its own timeouts and reports its own failures.
func (b *backend) dialSite() (_ *socket.Conn, r response, _ error) {
	conn, resp, err := b.site.Dialer.Dial(b.life.Connecting, b.target.URL, nil) //nolint:bodyclose // Dial closes it
	if resp != nil {
		r = response{resp.StatusCode, resp.Header}
	}
	if b.Metrics.CountDial(err == nil); err != nil {
		b.mon.Lock()
		defer b.mon.Unlock()
		b.tracker.RecordFailedDial(false)
	}
	return conn, r, err
}

// parseRetryAfter reads seconds or an HTTP date. Anything else is 0.
func parseRetryAfter(value string, now time.Time) time.Duration {
	const longest = 365 * 24 * time.Hour // keeps the arithmetic from overflowing
	if seconds, err := strconv.ParseUint(value, 10, 64); err == nil {
		return time.Duration(min(seconds, uint64(longest/time.Second))) * time.Second
	}
	if at, err := http.ParseTime(value); err == nil {
		return min(max(at.Sub(now), 0), longest)
	}
	return 0
}

// escapeID percent-encodes "%" and the bytes that are not visible ASCII, so that an ID fits into a header.
func escapeID(id string) string {
	var b strings.Builder
	for _, c := range []byte(id) {
		if c <= ' ' || c > '~' || c == '%' {
			fmt.Fprintf(&b, "%%%02X", c)
		} else {
			b.WriteByte(c)
		}
	}
	return b.String()
}
