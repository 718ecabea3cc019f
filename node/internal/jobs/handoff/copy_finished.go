package handoff

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// copySenders is how many batches of finished jobs are in flight at a time.
const copySenders = 4

// copyRetryWindow is how long connection errors are retried, from the first one and for all peers together.
const copyRetryWindow = 3 * time.Second

// errNoRecipient ends the copying: every peer has failed, or there is none.
var errNoRecipient = errors.New("no peer accepts finished jobs")

// copier sends copies of the node's finished jobs to the next owners of their tenants, in one pass over the store.
//
// A finished job runs nothing, so it needs no offer, and the original stays on disk. A crash of either node therefore loses
// nothing, and a node that restarts still knows the keys of its tenants. A peer that refuses a batch is skipped from then on,
// so a cluster that stops as a whole stops at once.
type copier struct {
	giver   *Giver
	failed  peerSet
	copied  atomic.Int64
	skipped atomic.Int64 // jobs that their recipient cannot read
	// retryUntil is the end of the retry window, which its first call opens.
	retryUntil func() time.Time
}

// CopyFinished copies finished jobs until it is done or ctx ends. It returns the number of jobs that peers confirmed.
func (g *Giver) CopyFinished(ctx context.Context) int {
	if g.Finished == nil || !g.Peers.Anybody() {
		return 0
	}
	c := &copier{giver: g, retryUntil: sync.OnceValue(func() time.Time { return time.Now().Add(copyRetryWindow) })}
	err := c.run(ctx)
	if skipped := c.skipped.Load(); err != nil || skipped > 0 {
		g.Logger.WarnContext(ctx, "some finished jobs were not copied and are unavailable until this node returns",
			"copied", c.copied.Load(), "rejected", skipped, "error", err)
	}
	return int(c.copied.Load())
}

func (c *copier) run(ctx context.Context) error {
	senders, ctx := errgroup.WithContext(ctx)
	senders.SetLimit(copySenders)
	var batch []store.Handed
	bytes := 0
	flush := func() {
		full := batch
		batch, bytes = nil, 0
		senders.Go(func() error { return c.place(ctx, full) })
	}
	began := time.Now()
	for h, err := range c.giver.Finished(ctx) {
		if end, limited := ctx.Deadline(); err == nil && (!limited || time.Since(began) < time.Until(end)) {
			h = c.withWholeResult(ctx, h) // the second half of the time is for the idempotency keys
		}
		isLarge := len(h.Payload) > c.giver.BatchBytes
		if err == nil && isLarge {
			err = c.place(ctx, []store.Handed{h}) // one at a time, to bound the memory of both nodes
		}
		if err != nil {
			senders.Go(func() error { return err })
			break
		}
		if isLarge {
			continue
		}
		if len(batch) >= c.giver.BatchJobs || len(batch) > 0 && bytes+encodedSize(h) > c.giver.BatchBytes {
			flush()
		}
		batch, bytes = append(batch, h), bytes+encodedSize(h)
	}
	flush()
	return senders.Wait()
}

// withWholeResult adds the payload that the store keeps for readers. If that is unreadable, the copy has the result's start.
func (c *copier) withWholeResult(ctx context.Context, h store.Handed) store.Handed {
	if c.giver.Payload == nil || h.Payload != nil || !h.State.Result.KeptWhole() {
		return h
	}
	if payload, err := c.giver.Payload(ctx, h.Job.ID); err == nil && int64(len(payload)) == h.State.Result.Length {
		h.Payload = payload
	}
	return h
}

// place sends each job to its recipient, and to the next one in rank if that fails.
func (c *copier) place(ctx context.Context, jobs []store.Handed) error {
	for len(jobs) > 0 {
		byPeer, failed := make(map[Peer][]store.Handed), c.failed.list()
		for _, h := range jobs {
			peer, ok := c.giver.Recipient(ctx, h.Job, failed)
			if !ok {
				return errNoRecipient
			}
			byPeer[peer] = append(byPeer[peer], h)
		}
		jobs = nil
		for peer, part := range byPeer {
			jobs = append(jobs, c.send(ctx, peer, part)...)
		}
		if len(jobs) > 0 && ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

// send sends one batch and returns the jobs that need another recipient.
func (c *copier) send(ctx context.Context, peer Peer, jobs []store.Handed) (rest []store.Handed) {
	if c.failed.has(peer.ID) {
		return jobs
	}
	g := c.giver
	out, err := c.post(ctx, peer, jobs)
	switch {
	case out == responded:
		if c.copied.Add(int64(len(jobs))); g.Copied != nil {
			g.Copied(jobs)
		}
	case out == invalidBatch && len(jobs) > 1:
		half := len(jobs) / 2
		return append(c.send(ctx, peer, jobs[:half:half]), c.send(ctx, peer, jobs[half:])...)
	case out == invalidBatch:
		c.skipped.Add(1)
	default:
		if c.failed.add(peer.ID) && ctx.Err() == nil {
			g.Logger.WarnContext(ctx, "peer does not accept finished jobs", "peer", peer.ID, "error", err)
		}
		return jobs
	}
	return nil
}

// post sends a batch, and retries connection errors within copyRetryWindow while the peer is a member.
func (c *copier) post(ctx context.Context, peer Peer, jobs []store.Handed) (outcome, error) {
	g := c.giver
	for pause := time.Duration(0); ; pause = backoff.Next(pause, firstPause, backoff.NoLimit) {
		_, out, err := g.post(ctx, peer, FinishedPath, jobs)
		linkFailed := out == inDoubt && !errors.Is(err, context.DeadlineExceeded) || out == notStored && g.Unsent != nil && g.Unsent(err)
		if _, member := g.Peers.Member(peer.ID); !linkFailed || !member || !time.Now().Before(c.retryUntil()) {
			return out, err
		}
		if !ctxtime.Sleep(ctx, min(pause, time.Until(c.retryUntil()))) {
			return out, err
		}
	}
}

// Importer stores copies of finished jobs and returns how many were new.
type Importer interface {
	Import(ctx context.Context, copies []store.Handed) (int, error)
}

// importCopies stores a batch of finished jobs and responds with 200 once all of them are on disk.
func (t *Taker) importCopies(w http.ResponseWriter, r *http.Request, copies []store.Handed, bytes int64) {
	select {
	case t.sem <- struct{}{}:
		defer func() { <-t.sem }()
	case <-r.Context().Done():
		httpjson.Error(w, http.StatusServiceUnavailable, errSenderGone.Error())
		return
	}
	if err := t.Room(bytes); err != nil {
		httpjson.Error(w, http.StatusServiceUnavailable, err.Error())
		return
	}
	added, err := t.Copies.Import(context.WithoutCancel(r.Context()), copies)
	switch {
	case errors.Is(err, store.ErrFull), errors.Is(err, store.ErrClosed):
		httpjson.Error(w, http.StatusServiceUnavailable, err.Error())
	case err != nil:
		t.Logger.ErrorContext(r.Context(), "failed to store finished jobs from a peer", "remote", r.RemoteAddr, "jobs", len(copies), "error", err)
		httpjson.Error(w, http.StatusInternalServerError, "the batch could not be stored")
	default:
		t.Metrics.imported.Add(float64(added))
	}
}
