// Package sends counts the sends of a request that got no response, so that all layers and nodes together repeat it at most once.
// The request may be what kills its backends.
//
// A node passes the count on in Header when it forwards the request. The receiver reports the first loss in a 102 response before
// it sends the request again, so the sender has the count even if the receiver then dies.
package sends

import (
	"context"
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"strconv"
	"sync"
	"sync/atomic"
)

// Header holds the number of lost sends, in a request to another node and in that node's 102 response.
const Header = "X-Aquifer-Lost-Sends"

// Count is the number of a request's sends that a backend may have executed without a response. It is safe for concurrent use, and
// the zero value is ready for use. A nil Count stays at 0.
type Count struct {
	lost   atomic.Int32
	sender http.ResponseWriter // nil unless another node awaits the report of a loss
}

// Continue returns the count of a request that another node has sent. w responds to that node.
func Continue(w http.ResponseWriter, r *http.Request) *Count {
	c := new(Count)
	switch r.Header.Get(Header) {
	case "":
	case "0":
		// nginx takes a 102 for the response, and after a HEAD it passes on nothing more. Unlike a node, it asks to close the connection.
		if r.Method != http.MethodHead || !r.Close {
			c.sender = w
		}
	default:
		c.lost.Store(1)
	}
	return c
}

// Lose counts a send that got no response. The request's own response must not have begun.
func (c *Count) Lose() {
	if c == nil || c.lost.Add(1) > 1 || c.sender == nil {
		return
	}
	c.sender.Header().Set(Header, "1")
	c.sender.WriteHeader(http.StatusProcessing)
	c.sender.Header().Del(Header)
	c.sender.Header().Set("Connection", "close") // a proxy that takes the 102 for the response passes on the rest until the close
}

// Last reports whether the current or next send must not be repeated.
func (c *Count) Last() bool { return c != nil && c.lost.Load() >= 1 }

// Spent reports whether the request must not be sent again.
func (c *Count) Spent() bool { return c != nil && c.lost.Load() >= 2 }

// Forward adds the count to the headers of a request to another node, and returns a context that counts the loss that the node
// reports. The caller must call stop when the round trip has returned, because a canceled one may still deliver a report.
func (c *Count) Forward(ctx context.Context, h http.Header) (_ context.Context, stop func()) {
	if c == nil {
		return ctx, func() {}
	}
	h[Header] = []string{strconv.Itoa(int(c.lost.Load()))}
	var mu sync.Mutex // guards c, which is nil once stopped
	trace := &httptrace.ClientTrace{Got1xxResponse: func(status int, report textproto.MIMEHeader) error {
		mu.Lock()
		defer mu.Unlock()
		if status == http.StatusProcessing && report[Header] != nil {
			c.Lose()
		}
		return nil
	}}
	return httptrace.WithClientTrace(ctx, trace), func() {
		mu.Lock()
		defer mu.Unlock()
		c = nil
	}
}

type contextKey struct{}

// NewContext returns a context that carries c.
func NewContext(ctx context.Context, c *Count) context.Context {
	return context.WithValue(ctx, contextKey{}, c)
}

// FromContext returns the count of a web request that is being forwarded, and nil for any other request.
func FromContext(ctx context.Context) *Count {
	c, _ := ctx.Value(contextKey{}).(*Count)
	return c
}
