package cluster

import (
	"errors"
	"io"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
)

// relay streams a member's response to the client and returns its status. It reads from the member only as fast as the client
// reads. After a 101, it relays the WebSocket until that ends.
func (t *forwarding) relay(m Member, resp *peerResponse) int {
	defer resp.close()
	t.f.Owners.Heard(m.ID)
	h := t.w.Header()
	delete(h, OwnerHeader) // this node may have been the owner before it passed the request on
	copyHeader(h, resp.Header)
	if h.Get(OwnerHeader) == "" {
		h[OwnerHeader] = []string{m.ID}
	}
	if socket, ok := resp.Body.(io.ReadWriteCloser); ok && resp.StatusCode == http.StatusSwitchingProtocols {
		t.f.metrics.relayed.Inc()
		_ = httpcopy.WebSocket(t.r.Context(), t.w, socket) // the client has gone
		return resp.StatusCode
	}
	open := t.f.liveness.Watch(m.peer(), liveness.Once, resp.cancel)
	resp.Body = open.Stall.Watch(resp.Body)
	defer t.f.liveness.Unwatch(open)
	timeout := t.f.WriteTimeout
	if t.call.Transparent {
		timeout = max(timeout, httpcopy.MaxPause)
	}
	switch err := httpcopy.NewWriter(t.w, timeout).Copy(resp.Response); {
	case err == nil:
		t.f.metrics.relayed.Inc()
	case errors.Is(err, httpcopy.ErrClient) || t.r.Context().Err() != nil:
		t.f.metrics.gone.Inc()
	default:
		t.f.metrics.broken.Inc()
		t.f.warn(t.r, "member response truncated", m, err)
	}
	return resp.StatusCode
}

// copyHeader copies a member's response headers, except those that are meant for this node.
func copyHeader(to, from http.Header) {
	httpcopy.Header(to, from, isRoutingHeader)
}

func isRoutingHeader(name string) bool { return name == misplacedHeader || name == refusedHeader }
