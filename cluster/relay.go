package cluster

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"
)

// relayBufferSize is how many bytes of a response are buffered at a time.
const relayBufferSize = 32 << 10

// relay streams a member's response to the client and returns its status. It reads from the member only as fast as the client
// reads.
func (t *forwarding) relay(m Member, resp *peerResponse) int {
	defer resp.close()
	t.f.Owners.Heard(m.ID)
	h := t.w.Header()
	copyHeader(h, resp.Header)
	if h.Get(OwnerHeader) == "" {
		h[OwnerHeader] = []string{m.ID}
	}
	if _, there := h["Content-Type"]; !there {
		h["Content-Type"] = nil // stops net/http from sniffing a content type
	}
	for name := range resp.Trailer {
		h.Add("Trailer", name)
	}
	t.w.WriteHeader(resp.StatusCode)
	rc := http.NewResponseController(t.w)
	err := t.copyBody(rc, resp)
	switch {
	case err == nil:
		for name, values := range resp.Trailer {
			h[http.TrailerPrefix+name] = values
		}
		t.f.metrics.relayed.Inc()
		return resp.StatusCode
	case errors.Is(err, errClient) || t.r.Context().Err() != nil:
		t.f.metrics.gone.Inc()
	default:
		t.f.metrics.broken.Inc()
		t.f.warn(t.r, "member response truncated", m, err)
	}
	// The client must not mistake a truncated body for a complete one. An expired write deadline makes the server abort the
	// connection.
	_ = rc.Flush()
	_ = rc.SetWriteDeadline(time.Unix(1, 0))
	return resp.StatusCode
}

// errClient means that a write to the client failed.
var errClient = errors.New("client disconnected")

// copyBody copies the response body to the client. It returns an error if a write fails or the body is truncated.
func (t *forwarding) copyBody(rc *http.ResponseController, resp *peerResponse) error {
	buf, _ := t.f.buffers.Get().(*[]byte)
	defer t.f.buffers.Put(buf)
	// A small response costs one write. Everything else is flushed as it arrives.
	left := resp.ContentLength
	err := t.write(rc, nil, left < 0 || left > relayBufferSize)
	for err == nil {
		n, rerr := resp.Body.Read(*buf)
		if left -= int64(n); n > 0 {
			err = t.write(rc, (*buf)[:n], left != 0)
		}
		if err == nil {
			err = rerr
		}
	}
	if err == io.EOF { //nolint:errorlint // Read returns io.EOF unwrapped
		_ = rc.SetWriteDeadline(time.Now().Add(t.f.WriteTimeout)) // covers the server's final write
		return nil
	}
	return err
}

// write sends part of the response to the client, and flushes it if flush is true. The deadline is set only during the write,
// because over HTTP/2 an expired deadline aborts even an idle response.
func (t *forwarding) write(rc *http.ResponseController, part []byte, flush bool) error {
	_ = rc.SetWriteDeadline(time.Now().Add(t.f.WriteTimeout)) // fails only if w does not support deadlines
	_, err := t.w.Write(part)
	if err == nil && flush {
		err = rc.Flush()
	}
	if err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return fmt.Errorf("%w: %w", errClient, err)
	}
	_ = rc.SetWriteDeadline(time.Time{})
	return nil
}

// copyHeader copies response headers and replaces existing values of the same name. It skips hop-by-hop headers (RFC 9110,
// 7.6.1).
func copyHeader(to, from http.Header) {
	for name, values := range from {
		switch {
		case isHopByHop(name) || listedInConnection(from, name):
		case name == "Content-Security-Policy": // an older node passes on a target's policy without the sandbox
			to[name] = slices.Compact(slices.Concat(to[name], values))
		default:
			to[name] = values
		}
	}
}

func isHopByHop(name string) bool {
	switch name {
	case "Connection", "Keep-Alive", "Te", "Trailer", "Transfer-Encoding", "Upgrade", misplacedHeader, refusedHeader:
		return true
	}
	return strings.HasPrefix(name, "Proxy-")
}

// listedInConnection reports whether the Connection header declares name to be hop-by-hop.
func listedInConnection(h http.Header, name string) bool {
	for _, line := range h["Connection"] {
		for token := range strings.SplitSeq(line, ",") {
			if strings.EqualFold(strings.TrimSpace(token), name) {
				return true
			}
		}
	}
	return false
}
