package redirect

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
)

const (
	// relayBuffer is how much of a response is held at a time, in bytes.
	relayBuffer = 32 << 10
	// writeTimeout is how long a client may take to read one buffer.
	writeTimeout = 30 * time.Second
)

// Response is another region's response to a client's request.
type Response struct {
	exchange   *exchange
	region     string
	fromTarget bool // it is the target's response and not the node's own
}

// Relay writes the response to w as it arrives, closes it, and returns its status. A job's event stream starts with the
// event "rerouted". If the response breaks, Relay aborts the client's connection, so that a part never looks like the whole.
func (r *Response) Relay(w http.ResponseWriter) int {
	resp := r.exchange
	defer resp.close()
	h := w.Header()
	copyHeader(h, resp.Header)
	h.Set(ServedByHeader, r.region)
	if _, ok := h["Content-Type"]; !ok {
		h["Content-Type"] = nil // Keeps the server from guessing one.
	}
	for name := range resp.Trailer {
		h.Add("Trailer", name)
	}
	var prefix []byte
	if !r.fromTarget && strings.HasPrefix(h.Get("Content-Type"), "text/event-stream") {
		h.Del("Content-Length")
		prefix = fmt.Appendf(nil, "event: rerouted\ndata: {\"region\":%q}\n\n", r.region)
	}
	w.WriteHeader(resp.StatusCode)
	out := flushWriter{w, http.NewResponseController(w)}
	_, err := out.Write(prefix)
	if err == nil {
		_, err = io.CopyBuffer(out, resp.Body, make([]byte, relayBuffer))
	}
	if err != nil {
		_ = out.rc.SetWriteDeadline(time.Unix(1, 0)) // The server cannot finish the response, and drops the connection.
		return resp.StatusCode
	}
	for name, values := range resp.Trailer {
		h[http.TrailerPrefix+name] = values
	}
	_ = out.rc.SetWriteDeadline(time.Now().Add(writeTimeout))
	return resp.StatusCode
}

// flushWriter flushes each write under a deadline. It leaves no deadline set, because over HTTP/2 an expired one resets an
// idle stream.
type flushWriter struct {
	w  io.Writer
	rc *http.ResponseController
}

func (f flushWriter) Write(p []byte) (n int, err error) {
	_ = f.rc.SetWriteDeadline(time.Now().Add(writeTimeout)) // A writer without deadlines cannot stall.
	if len(p) > 0 {
		if n, err = f.w.Write(p); err != nil {
			return n, err
		}
	}
	if err = f.rc.Flush(); err != nil && !errors.Is(err, errors.ErrUnsupported) {
		return n, err
	}
	_ = f.rc.SetWriteDeadline(time.Time{})
	return n, nil
}

// copyHeader copies a remote node's header, except for hop-by-hop fields (RFC 9110, 7.6.1) and those that describe that node.
func copyHeader(to, from http.Header) {
	for name, values := range from {
		switch name {
		case "Connection", "Keep-Alive", "Te", "Trailer", "Transfer-Encoding", "Upgrade",
			cluster.OwnerHeader, "X-Aqueduct-Node-State", "X-Aquifer-Node-State":
		case "Content-Security-Policy": // an older node passes on a target's policy without the sandbox
			to[name] = slices.Compact(slices.Concat(to[name], values))
		default:
			to[name] = values
		}
	}
}
