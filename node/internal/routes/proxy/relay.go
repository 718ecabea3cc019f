package proxy

import (
	"context"
	"maps"
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/network/httpcopy"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
)

// Relay is a target's response on its way to the client.
type Relay struct {
	Status int
	// Header is the target's, without hop-by-hop headers.
	Header http.Header
	// Body and Trailer are those of a response that was read whole.
	Body    []byte
	Trailer http.Header
	// Stream is set instead of them if the response is still arriving.
	Stream *Stream

	call *directCall
}

// Stream is the body of a response that is still arriving. One goroutine at a time may use it. Length is the announced length of
// the body, or -1, and TrailerNames are the trailers that the target has announced.
type Stream relay.Stream

// Next returns the next bytes, which are valid until the next call. It returns io.EOF when the whole body has been returned and the
// job is recorded as completed. After any other error the caller must abort the client's connection.
func (s *Stream) Next(ctx context.Context) ([]byte, error) { return (*relay.Stream)(s).Next(ctx) }

// Trailer returns the trailers. It may be called once Next has returned io.EOF.
func (s *Stream) Trailer() http.Header { return endToEnd((*relay.Stream)(s).Trailer()) }

// Delivered confirms that the whole response was written and flushed while the client was connected. It first waits for the
// job's terminal event, because the hub accepts no confirmation before that event.
func (r *Relay) Delivered(ctx context.Context) {
	for {
		if e, err := r.call.live.Next(ctx); err != nil || e.Terminal() {
			break
		}
	}
	r.call.live.Confirm()
}

// Close releases the relay's resources. Unless Delivered was called, the result goes to the webhook.
func (r *Relay) Close() { r.call.close() }

// endToEnd returns a copy of h without hop-by-hop headers.
func endToEnd(h http.Header) http.Header {
	if h == nil {
		return nil
	}
	kept := make(http.Header, len(h))
	maps.Insert(kept, httpcopy.EndToEnd(h))
	return kept
}
