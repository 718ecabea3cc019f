package httpcopy

import (
	"context"
	"errors"
	"io"
	"net/http"
	"strings"
	"sync"
	"time"
)

const (
	// halfCloseTimeout is how long one direction of a socket may outlive the other.
	halfCloseTimeout = 30 * time.Second
	// A direction's buffer doubles whenever a read fills it, so that a socket with small messages needs little memory.
	minSocketBuffer, maxSocketBuffer = 512, 32 << 10
	// freeSocketBuffer is the size up to which a buffer does not count against SocketMemory.
	freeSocketBuffer = 4 << 10
)

// IsWebSocket reports whether the headers of a request ask for an upgrade to WebSocket.
func IsWebSocket(h http.Header) bool {
	upgrade := h["Upgrade"]
	return len(upgrade) > 0 && strings.Contains(strings.ToLower(upgrade[0]), "websocket")
}

// SetWebSocket sets the hop-by-hop headers of a WebSocket handshake, which are the same in the request and the response.
func SetWebSocket(h http.Header) {
	h["Connection"], h["Upgrade"] = []string{"Upgrade"}, []string{"websocket"}
}

// WebSocket responds with 101 and the headers of w, and then copies bytes between the client and upstream without parsing them.
// It closes both connections and returns when both directions have ended, or when ctx ends. It fails only if it cannot take over
// the client's connection.
func WebSocket(ctx context.Context, w http.ResponseWriter, upstream io.ReadWriteCloser) error {
	defer upstream.Close()
	SetWebSocket(w.Header())
	w.WriteHeader(http.StatusSwitchingProtocols)
	client, buffered, err := http.NewResponseController(w).Hijack() // also clears the deadlines
	if err != nil {
		return err
	}
	defer client.Close()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	context.AfterFunc(ctx, func() { _, _ = client.Close(), upstream.Close() })
	halfClosed := sync.OnceValue(func() *time.Timer { return time.AfterFunc(halfCloseTimeout, cancel) })
	memory, _ := ctx.Value(socketMemoryKey{}).(*SocketMemory)
	forward := func(to io.Writer, from io.Reader) {
		pump(to, from, memory)
		halfClosed()
		if c, ok := to.(interface{ CloseWrite() error }); !ok || errors.Is(c.CloseWrite(), errors.ErrUnsupported) {
			cancel() // the peer can learn of the end in no other way
		}
		// Closing a connection with unread bytes would reset it, and its peer could lose the close frame.
		_, _ = io.Copy(io.Discard, from)
	}
	var wg sync.WaitGroup
	early := io.LimitReader(buffered, int64(buffered.Reader.Buffered()))
	wg.Go(func() { forward(upstream, io.MultiReader(early, client)) })
	forward(client, upstream)
	wg.Wait()
	halfClosed().Stop()
	return nil
}

// pump copies until a read or a write fails.
func pump(to io.Writer, from io.Reader, memory *SocketMemory) {
	buf := make([]byte, minSocketBuffer)
	defer func() { memory.resize(len(buf), 0) }()
	for {
		n, err := from.Read(buf)
		if n > 0 {
			if _, err := to.Write(buf[:n]); err != nil {
				return
			}
		}
		if err != nil {
			return
		}
		if n < len(buf) || n == maxSocketBuffer {
			continue
		}
		if granted := memory.resize(n, 2*n); granted {
			buf = make([]byte, 2*n)
		}
	}
}
