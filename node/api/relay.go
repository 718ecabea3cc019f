package api

import (
	"context"
	"errors"
	"io"
	"iter"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/proxy"
)

// relayTimeout is how long a client may take to read a buffered response. It allows 16 MiB at 56 kB/s. A slower client gets
// the result by webhook.
const relayTimeout = 5 * time.Minute

// relay sends a target's response to the client. The node's own headers win over the target's.
func (h *handler) relay(w http.ResponseWriter, r *http.Request, id job.ID, a *proxy.Relay) int {
	addTargetHeaders(w.Header(), maps.All(a.Header))
	out := newWriter(w, r)
	send := sendWhole
	if a.Stream != nil {
		send = sendStream
	}
	err := send(r.Context(), &out, a)
	if err != nil {
		out.deadline(time.Unix(1, 0)) // the server cannot finish the response, so it aborts the connection
	}
	delivered := err == nil && out.waitAcked(r.Context()) && !h.lostIfNotPassedOn(r, id)
	if delivered {
		a.Delivered(r.Context())
	}
	h.Logger.LogAttrs(r.Context(), slog.LevelDebug, "response relayed", slog.String("job_id", id.String()),
		slog.Int("status", a.Status), slog.Bool("delivered", delivered))
	return a.Status
}

// addTargetHeaders adds those of a target's response headers that the node has not set.
func addTargetHeaders(header http.Header, target iter.Seq2[string, []string]) {
	for name, values := range target {
		if name == "Content-Security-Policy" { // a browser enforces both policies
			header[name] = slices.Concat(header[name], values)
		} else if _, ours := header[name]; !ours && name != aqueductPrefix+"Node-State" && name != aquiferPrefix+"Node-State" {
			header[name] = values
		}
	}
	if _, ok := header["Content-Type"]; !ok {
		header["Content-Type"] = nil // otherwise the server would guess one
	}
}

// lostIfNotPassedOn reports whether r came through another node and the job's result is truncated. That node may still fail to
// reach the client, and then only the webhook has the whole body.
func (h *handler) lostIfNotPassedOn(r *http.Request, id job.ID) bool {
	if _, fromPeer := cluster.HopOf(r); !fromPeer {
		return false
	}
	s, err := h.Jobs.Get(context.WithoutCancel(r.Context()), id)
	return err != nil || s.State.Result != nil && s.State.Result.Truncated
}

func sendWhole(_ context.Context, out *writer, a *proxy.Relay) error {
	writeHead(out.w, a.Status, int64(len(a.Body)), slices.Sorted(maps.Keys(a.Trailer)))
	out.end = time.Now().Add(relayTimeout)
	err := out.send(a.Body)
	setTrailer(out.w, a.Trailer)
	return err
}

func sendStream(ctx context.Context, out *writer, a *proxy.Relay) error {
	writeHead(out.w, a.Status, a.Stream.Length, a.Stream.TrailerNames)
	return copyStream(ctx, out, a.Stream)
}

// bodyStream is the body of a response that is still arriving from its target.
type bodyStream interface {
	Next(ctx context.Context) ([]byte, error)
	Trailer() http.Header
}

// copyStream flushes the response's header, and then each part of the body as the part arrives.
func copyStream(ctx context.Context, out *writer, body bodyStream) error {
	err := out.send(nil)
	for err == nil {
		var part []byte
		if part, err = body.Next(ctx); errors.Is(err, io.EOF) {
			setTrailer(out.w, body.Trailer())
			return nil
		}
		if err == nil {
			err = out.send(part)
		}
	}
	return err
}

// writeHead writes the status and declares the trailers. Without trailers it sets Content-Length, unless length is -1.
// HTTP/1.1 cannot carry both.
func writeHead(w http.ResponseWriter, status int, length int64, trailers []string) {
	switch {
	case len(trailers) > 0:
		w.Header()["Trailer"] = trailers
	case length >= 0 && status != http.StatusNoContent && status != http.StatusNotModified:
		w.Header().Set("Content-Length", strconv.FormatInt(length, 10))
	}
	w.WriteHeader(status)
}

func setTrailer(w http.ResponseWriter, trailer http.Header) {
	for name, values := range trailer {
		w.Header()[http.TrailerPrefix+name] = values
	}
}
