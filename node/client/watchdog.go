package client

import (
	"context"
	"errors"
	"io"
	"maps"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	minProbeDelay = 10 * time.Second
	maxProbeDelay = time.Minute
	probeTimeout  = 5 * time.Second
)

var errStalled = errors.New("the connection has stopped delivering the response")

// watchdog drops a connection that has died silently. Silence proves nothing, because a model may be quiet for minutes. The watchdog
// therefore probes the node over a second connection, and drops the first only if the node has something that has not arrived.
type watchdog struct {
	conn  context.Context
	drop  context.CancelCauseFunc
	drops int
}

// connect returns the context of the next connection.
func (w *watchdog) connect(ctx context.Context) context.Context {
	if w.dropped() {
		w.drops++
	}
	w.conn, w.drop = context.WithCancelCause(ctx)
	return w.conn
}

// dropped reports whether the watchdog has dropped the latest connection.
func (w *watchdog) dropped() bool {
	return w.conn != nil && errors.Is(context.Cause(w.conn), errStalled)
}

// watch covers one wait for the connection, until stop is called.
func (w *watchdog) watch(node *Client, probe request) (stop func()) {
	ctx, cancel := context.WithCancel(w.conn)
	drop, grace := w.drop, time.Second<<w.drops // it grows, so that a connection that is only slow gets through
	timer := time.AfterFunc(minProbeDelay, func() {
		if node.awaitProgress(ctx, probe) && ctxtime.Sleep(ctx, grace) {
			drop(errStalled)
		}
	})
	return func() {
		timer.Stop()
		cancel()
	}
}

// awaitProgress repeats a probe until it finds progress. It reports false if ctx ends first.
func (c *Client) awaitProgress(ctx context.Context, probe request) bool {
	q := probe
	for delay := minProbeDelay; ; delay = min(delay*3/2, maxProbeDelay) {
		found, err := c.hasProgress(ctx, q)
		if found || !ctxtime.Sleep(ctx, delay) {
			return found
		}
		if q = probe; err != nil { // HTTP/2 would otherwise send every probe over the dead connection
			q.header = http.Header{"Connection": {"close"}}
			maps.Copy(q.header, probe.header)
		}
	}
}

// hasProgress reports whether the node has a result, more bytes or the end of the body. It returns an error if no response arrives.
func (c *Client) hasProgress(ctx context.Context, probe request) (bool, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	resp, err := c.send(ctx, probe)
	if err != nil {
		return false, err
	}
	defer resp.Body.Close()
	switch resp.StatusCode {
	case http.StatusConflict, http.StatusBadGateway:
		return !isTransient(c.responseError(probe, resp)), nil
	case http.StatusOK:
		fromNode := header(resp.Header, "Attempt") != "" || header(resp.Header, "Lookup") != ""
		_, err := io.ReadFull(resp.Body, make([]byte, 1))
		return fromNode && (err == nil || errors.Is(err, io.EOF)), nil
	}
	return false, nil
}
