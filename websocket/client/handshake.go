package client

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"time"

	"github.com/coder/websocket"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// dial makes one handshake from the current cursor.
func (s *socket) dial(ctx context.Context) (*websocket.Conn, error) {
	cfg := s.client.cfg
	u := *s.client.endpoint
	query := u.Query()
	query.Set(protocol.ParamSessionID, cfg.SessionID)
	switch cursor := s.client.Cursor(); {
	case cursor.IsZero() && !cfg.From.IsZero():
		query.Set(protocol.ParamFrom, cfg.From.String())
	case cursor.IsZero() && cfg.Last > 0:
		query.Set(protocol.ParamLast, strconv.Itoa(cfg.Last))
	default:
		query.Set(protocol.ParamAfter, cursor.String())
	}
	if cfg.Inbox {
		query.Set(protocol.ParamBackend, protocol.BackendNone)
	}
	if cfg.Live {
		query.Set(protocol.ParamLive, "true")
	}
	query.Set(protocol.ParamHeartbeat, "true")
	if cfg.AllowUnrecorded {
		query.Set(protocol.ParamOnStoreFailure, protocol.OnStoreFailureRelay)
	}
	u.RawQuery = query.Encode()

	header := cfg.Header.Clone()
	if cfg.Authorization != nil {
		header.Set("Authorization", cfg.Authorization())
	}

	ctx, cancel := context.WithTimeout(ctx, cfg.HandshakeTimeout)
	defer cancel()
	conn, resp, err := websocket.Dial(ctx, u.String(), &websocket.DialOptions{ //nolint:bodyclose // Dial closes it
		HTTPClient:   cfg.HTTPClient,
		HTTPHeader:   header,
		Subprotocols: append([]string{protocol.Subprotocol}, cfg.Subprotocols...),
		OnPingReceived: func(context.Context, []byte) bool {
			s.watchdog.onPing()
			return true
		},
	})
	switch {
	case err != nil && resp != nil && resp.StatusCode != http.StatusSwitchingProtocols:
		return nil, s.rejected(resp)
	case err != nil:
		return nil, &lostError{err}
	case conn.Subprotocol() != protocol.Subprotocol:
		_ = conn.CloseNow() // the error below says more
		return nil, fmt.Errorf("%s is not an Aquifer node: it did not select the subprotocol %s", u.Host, protocol.Subprotocol)
	}
	// The node bounds what it records. A lower limit here would fail on the same message after every reconnect.
	conn.SetReadLimit(-1)
	return conn, nil
}

// rejected classifies a response other than 101.
func (s *socket) rejected(resp *http.Response) error {
	body, _ := io.ReadAll(resp.Body) // Dial has buffered it
	e, _ := protocol.Parse(body)     // a gateway's error page is not JSON
	if resp.StatusCode == http.StatusConflict && e.Reason == protocol.ReasonReplayGap {
		return s.gap(e)
	}
	err := &HandshakeError{Status: resp.StatusCode, Detail: e.Detail}
	if err.Status != http.StatusRequestTimeout && err.Status != http.StatusTooManyRequests && err.Status < 500 {
		return err
	}
	s.unavailable = err.Status == http.StatusServiceUnavailable && resp.Header.Get("Retry-After") != ""
	s.holdOff(parseRetryAfter(resp.Header.Get("Retry-After")))
	s.holdOff(time.Duration(e.RetryAfterMS) * time.Millisecond)
	return &lostError{err}
}

// parseRetryAfter reads seconds or an HTTP date (RFC 9110, 10.2.3). Anything else means no wait.
func parseRetryAfter(value string) time.Duration {
	if seconds, err := strconv.ParseUint(value, 10, 32); err == nil {
		return time.Duration(seconds) * time.Second
	}
	if date, err := http.ParseTime(value); err == nil {
		return time.Until(date)
	}
	return 0
}
