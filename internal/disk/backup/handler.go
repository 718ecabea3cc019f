package backup

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
)

// ContentType is the media type of a backup.
const ContentType = "application/x-tar"

// writeTimeout limits each write, so that a stalled client does not block later backups. A backup as a whole has no time limit.
const writeTimeout = time.Minute

// Handler responds with a backup. It serves one request at a time, and does not check the client's access.
type Handler struct {
	FS vfs.FS
	// Dir holds the files of the running backup.
	Dir    string
	NodeID string
	// Checkpoint writes the node's files into an empty directory, under the top-level names of an archive.
	Checkpoint func(ctx context.Context, dir string) error
	// Shutdown ends when the node begins to shut down. That aborts a running backup.
	Shutdown context.Context
	Logger   *slog.Logger

	running atomic.Bool
}

// Clean deletes the files that a backup has left. The caller must hold the store's lock, and no backup may be running.
func (h *Handler) Clean() {
	if err := h.FS.RemoveAll(h.Dir); err != nil {
		h.Logger.Warn("could not delete the files of a backup", "dir", h.Dir, "error", err)
	}
}

func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !h.running.CompareAndSwap(false, true) {
		httpjson.Error(w, http.StatusConflict, "another backup of this node is running")
		return
	}
	// release runs before the response ends, so that a client can start the next backup at once.
	release := sync.OnceFunc(func() {
		h.Clean()
		h.running.Store(false)
	})
	defer release()
	ctx, cancel := context.WithCancelCause(r.Context())
	defer cancel(nil)
	defer context.AfterFunc(h.Shutdown, func() { cancel(errors.New("the node is shutting down")) })()

	a, err := h.prepare(ctx)
	if err != nil {
		h.Logger.Warn("backup failed", "error", err)
		httpjson.Error(w, http.StatusServiceUnavailable, "the backup failed: "+err.Error()) // only operators get here
		return
	}
	w.Header().Set("Content-Type", ContentType)
	w.Header().Set("Cache-Control", "no-store")
	w.Header().Set("Content-Length", strconv.FormatInt(a.length(), 10)) // any HTTP client then detects a cut download
	if err := a.write(deadlineWriter{ctx, w}, release); err != nil {
		h.Logger.Warn("backup failed", "error", err)
		return
	}
	h.Logger.Info("backup sent", "bytes", a.Size(), "client", r.RemoteAddr)
}

func (h *Handler) prepare(ctx context.Context) (*archive, error) {
	m := Manifest{NodeID: h.NodeID, CreatedAt: time.Now().UTC().Truncate(time.Second)}
	if err := errors.Join(h.FS.RemoveAll(h.Dir), h.FS.MkdirAll(h.Dir, 0o700)); err != nil {
		return nil, err
	}
	if err := h.Checkpoint(ctx, h.Dir); err != nil {
		return nil, err
	}
	return newArchive(h.FS, h.Dir, m)
}

// deadlineWriter fails when ctx has ended or a write takes longer than writeTimeout.
type deadlineWriter struct {
	ctx context.Context
	w   http.ResponseWriter
}

func (d deadlineWriter) Write(p []byte) (int, error) {
	if err := context.Cause(d.ctx); err != nil {
		return 0, err
	}
	_ = http.NewResponseController(d.w).SetWriteDeadline(time.Now().Add(writeTimeout)) // an embedder's writer may have no deadlines
	return d.w.Write(p)
}
