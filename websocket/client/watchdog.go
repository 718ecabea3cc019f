package client

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/coder/websocket"
)

const (
	// The default limits on silence: after the first heartbeat, the same with an unconfirmed command, and before it.
	heartbeatTimeout = 20 * time.Second
	confirmTimeout   = 10 * time.Second
	pingTimeout      = time.Minute
	// uploadBytesPerSecond extends confirmTimeout. An upload that fills a slow link's queue delays TCP's ACKs, and so the heartbeats.
	uploadBytesPerSecond = 8 << 10
	// progressBytes bounds one read, because the library returns only once it has filled the buffer.
	progressBytes = 4 << 10
)

// watchdog ends a connection on which nothing arrives. It runs only during a read: the handler's time is not the node's silence.
type watchdog struct {
	timeout time.Duration // Config.IdleTimeout; 0 selects the defaults
	outbox  *outbox
	lose    context.CancelCauseFunc

	mu         sync.Mutex // guards all below
	timer      *time.Timer
	since      time.Time // the start of the silence; zero between reads
	heartbeats bool      // the node sends them
}

// read returns the next message. ctx must be the one that w.lose cancels.
func (w *watchdog) read(ctx context.Context, conn *websocket.Conn) ([]byte, error) {
	w.start()
	defer w.stop()
	_, r, err := conn.Reader(ctx)
	if err != nil {
		return nil, err
	}
	return io.ReadAll(progressReader{r, w})
}

func (w *watchdog) start() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.since = time.Now()
	if shortest := cmp.Or(w.timeout, confirmTimeout); w.timer == nil {
		w.timer = time.AfterFunc(shortest, w.check)
	} else {
		w.timer.Reset(shortest)
	}
}

func (w *watchdog) stop() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.since = time.Time{}
	w.timer.Stop()
}

func (w *watchdog) onHeartbeat() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.heartbeats = true
}

// onPing ends the silence, unless the limits of heartbeats apply: a bridge goes on pinging while the node behind it is frozen.
func (w *watchdog) onPing() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.since.IsZero() && (w.timeout > 0 || !w.heartbeats) {
		w.since = time.Now()
	}
}

func (w *watchdog) check() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.since.IsZero() {
		return
	}
	limit := w.limit()
	if left := limit - time.Since(w.since); left > 0 {
		w.timer.Reset(left)
		return
	}
	w.lose(fmt.Errorf("no message from the node for %v", limit))
}

// limit requires w.mu.
func (w *watchdog) limit() time.Duration {
	if w.timeout > 0 || !w.heartbeats {
		return cmp.Or(w.timeout, pingTimeout)
	}
	if unconfirmed := w.outbox.bytes(); unconfirmed > 0 {
		return min(confirmTimeout+time.Duration(unconfirmed/uploadBytesPerSecond)*time.Second, pingTimeout)
	}
	return heartbeatTimeout
}

// progressReader restarts the watchdog for each piece of a message.
type progressReader struct {
	message  io.Reader
	watchdog *watchdog
}

func (r progressReader) Read(p []byte) (int, error) {
	r.watchdog.start()
	return r.message.Read(p[:min(len(p), progressBytes)])
}
