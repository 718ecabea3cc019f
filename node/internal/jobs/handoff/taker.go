package handoff

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Adopter is the part of the job store that a Taker uses.
type Adopter interface {
	Judge(ctx context.Context, work []store.Handed) ([]store.Adoption, error)
	Adopt(ctx context.Context, work []store.Handed) ([]store.Adoption, error)
	Get(ctx context.Context, id job.ID) (job.Snapshot, error)
}

// TakerConfig configures a Taker. A field is required unless its comment allows nil.
type TakerConfig struct {
	Store Adopter
	// Copies stores the finished jobs that arrive at FinishedPath. With nil, that path responds with 404.
	Copies Importer
	Lines  Lines
	// FromPeer reports whether a request comes from an authenticated peer.
	FromPeer func(r *http.Request) bool
	// Room returns an error if the node cannot accept a batch of this size now: it is draining, may not own tenants, or is out of
	// space.
	Room func(bytes int64) error
	// Moved is called with a batch of Giver.Move before it is stored, and may change its due times. It may be nil.
	Moved func(work []store.Handed)
	// MaxBytes bounds the body of a batch.
	MaxBytes int64
	Metrics  *Metrics // nil disables metrics
	Logger   *slog.Logger
}

// Taker is the receiving side of a handoff. It is an http.Handler for Path and FinishedPath, and is safe for concurrent use.
type Taker struct {
	TakerConfig
	codec codec
	// sem is a one-slot semaphore that serializes batches, so that no other batch adds the same jobs between Judge and Adopt.
	sem chan struct{}
}

// NewTaker returns a Taker. An error indicates a bug in this package.
func NewTaker(c TakerConfig) (*Taker, error) {
	if c.Metrics == nil {
		c.Metrics = NewMetrics(nil)
	}
	w, err := newCodec()
	return &Taker{TakerConfig: c, codec: w, sem: make(chan struct{}, 1)}, err
}

// ServeHTTP receives one batch and responds with 200 and a verdict for each job. If the node accepts no jobs at present, each job
// that it does not already have gets the verdict Refused.
//
// The error statuses are 403 for a sender that is not a peer, 400, 405, 413 or 415 for an invalid request, 500 if the outcome of
// the store write is unknown, and 503 if the sender disconnected before the batch was processed.
func (t *Taker) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	finished := r.URL.Path == FinishedPath
	switch {
	case finished && t.Copies == nil:
		httpjson.Error(w, http.StatusNotFound, "this node does not store finished jobs for peers")
		return
	case !t.FromPeer(r):
		httpjson.Error(w, http.StatusForbidden, "only cluster members may hand off jobs")
		return
	case r.Method != http.MethodPost:
		w.Header().Set("Allow", http.MethodPost)
		httpjson.Error(w, http.StatusMethodNotAllowed, "method must be POST")
		return
	case r.Header.Get("Content-Type") != ContentType:
		httpjson.Error(w, http.StatusUnsupportedMediaType, "a batch must be "+ContentType)
		return
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, t.MaxBytes))
	if _, ok := errors.AsType[*http.MaxBytesError](err); ok {
		httpjson.Error(w, http.StatusRequestEntityTooLarge, fmt.Sprintf("a batch must have at most %d bytes", t.MaxBytes))
		return
	}
	var work []store.Handed
	if err == nil {
		work, err = t.codec.readBatch(body, finished)
		restoreOutages(work, r.Header.Get(outagesHeader))
	}
	switch {
	case err != nil:
		httpjson.Error(w, http.StatusBadRequest, err.Error())
	case finished:
		t.importCopies(w, r, work, int64(len(body)))
	default:
		if t.Moved != nil && r.Header[movedHeader] != nil {
			t.Moved(work)
		}
		t.reply(w, r, work, int64(len(body)))
	}
}

// errSenderGone means that the sender disconnected before its batch was processed.
var errSenderGone = errors.New("the sender disconnected")

func (t *Taker) reply(w http.ResponseWriter, r *http.Request, work []store.Handed, bytes int64) {
	began := time.Now()
	verdicts, err := t.Take(r.Context(), work, bytes)
	observeSince(t.Metrics.take, began)
	t.count(verdicts)
	var body []byte
	if err == nil {
		body, err = t.codec.encodeResponse(verdicts)
	}
	switch {
	case errors.Is(err, errSenderGone): // the sender is unlikely to read this and will resend
		httpjson.Error(w, http.StatusServiceUnavailable, err.Error())
		return
	case err != nil:
		t.Logger.ErrorContext(r.Context(), "failed to store handoff batch", "remote", r.RemoteAddr, "jobs", len(work), "error", err)
		httpjson.Error(w, http.StatusInternalServerError, "the batch could not be stored")
		return
	}
	w.Header().Set("Content-Type", ContentType)
	w.Header().Set("Content-Length", strconv.Itoa(len(body)))
	_, _ = w.Write(body) // if the write fails, the sender resends the batch
}

// count updates the metrics for a batch. A job with the verdict Held was counted when it first arrived.
func (t *Taker) count(verdicts []Verdict) {
	for _, v := range verdicts {
		switch v {
		case store.Adopted:
			t.Metrics.taken.Inc()
		case store.Held:
		default:
			t.Metrics.refused.Inc()
		}
	}
}

// Take stores and queues the jobs that the node can accept, and returns a verdict for each. bytes is their size, for Room.
func (t *Taker) Take(ctx context.Context, work []store.Handed, bytes int64) ([]Verdict, error) {
	select {
	case t.sem <- struct{}{}:
		defer func() { <-t.sem }()
	case <-ctx.Done():
		return nil, errSenderGone
	}
	// Ignore cancellation from here on. A store write that nobody waits for could still commit, and its jobs must be queued.
	ctx = context.WithoutCancel(ctx)
	judged, err := t.Store.Judge(ctx, work)
	if err != nil {
		return nil, err
	}
	if full := t.Room(bytes); full != nil {
		return refuseNew(judged), nil
	}
	expected := make(map[job.ID]reservation)
	for i, a := range judged {
		if a.Verdict != store.Held { // Adopt may still accept a job that Judge has rejected
			if t.Lines.Prepare != nil && !work[i].State.Phase().Ended() {
				t.Lines.Prepare(work[i].Job)
			}
			expected[work[i].Job.ID] = t.Lines.reserve(work[i])
		}
	}
	adopted, err := t.Store.Adopt(ctx, work)
	switch {
	case errors.Is(err, store.ErrFull):
		t.settle(ctx, work, expected, nil)
		return refuseNew(judged), nil
	case err != nil:
		found, unread := t.Store.Judge(ctx, work)
		t.settle(ctx, work, expected, found)
		return nil, errors.Join(err, unread)
	}
	t.settle(ctx, work, expected, adopted)
	verdicts := make([]Verdict, len(adopted))
	for i, a := range adopted {
		verdicts[i] = a.Verdict
	}
	return verdicts, nil
}

// refuseNew returns the verdicts of a node that accepts no new jobs: Refused for all but those that it already has.
func refuseNew(judged []store.Adoption) []Verdict {
	verdicts := make([]Verdict, len(judged))
	for i, a := range judged {
		if verdicts[i] = a.Verdict; a.Verdict != store.Held {
			verdicts[i] = Refused
		}
	}
	return verdicts
}

// settle commits the reservations of the jobs that were stored and cancels the others. After a write with an unknown outcome, found
// comes from Judge, which reports the stored jobs as Held.
func (t *Taker) settle(ctx context.Context, work []store.Handed, expected map[job.ID]reservation, found []store.Adoption) {
	for i, h := range work {
		var a store.Adoption // the zero value means not stored
		if len(found) > 0 {
			a = found[i]
		}
		switch c, ok := expected[h.Job.ID]; {
		case !ok:
		case a.Verdict == store.Adopted && a.Entry.ID == h.Job.ID:
			c.commit(a.Entry.Order)
		case a.Verdict == store.Held:
			t.commitFromStore(ctx, c)
		default: // includes a job that Judge accepted but that was never stored
			c.cancel()
		}
	}
}

// commitFromStore reads a stored job's queue position and commits its reservation.
func (t *Taker) commitFromStore(ctx context.Context, c reservation) {
	now, err := t.Store.Get(ctx, c.work.Job.ID)
	if err != nil {
		c.cancel()
		return
	}
	c.commit(store.NewHanded(now, nil).Place().Order)
}
