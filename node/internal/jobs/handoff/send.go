package handoff

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// outcome classifies the result of sending a batch.
type outcome uint8

const (
	responded    outcome = iota // the peer returned a verdict for each job
	notStored                   // the peer stored nothing
	invalidBatch                // the peer rejected this batch's content or size; it may accept other batches
	inDoubt                     // the peer may have stored the batch
)

// maxResponseBytes limits the size of a peer's response.
const maxResponseBytes = 64 << 10

// send posts one batch. The error says why there is no verdict.
func (g *Giver) send(ctx context.Context, peer Peer, work []store.Handed) ([]Verdict, outcome, error) {
	defer observeSince(g.Metrics.give, time.Now())
	text, out, err := g.post(ctx, peer, Path, work)
	if out != responded {
		return nil, out, err
	}
	verdicts, err := g.codec.readResponse(text, len(work))
	if err != nil {
		return nil, inDoubt, err
	}
	return verdicts, responded, nil
}

// post posts a batch to a path of a peer and returns the body of a 200 response.
func (g *Giver) post(ctx context.Context, peer Peer, path string, work []store.Handed) ([]byte, outcome, error) {
	body, err := g.codec.encodeBatch(work)
	if err != nil {
		return nil, notStored, err
	}
	ctx, cancel := context.WithTimeout(ctx, g.AnswerTimeout)
	defer cancel()
	r, err := http.NewRequestWithContext(ctx, http.MethodPost, peer.Address+path, bytes.NewReader(body))
	if err != nil {
		return nil, notStored, err
	}
	r.Header.Set("Content-Type", ContentType)
	r.Header.Set(outagesHeader, encodeOutages(work))
	if ctx.Value(moveKey{}) != nil {
		r.Header.Set(movedHeader, "true")
	}
	if g.Sign != nil {
		g.Sign(r, peer.ID, body)
	}
	got, err := g.Transport.RoundTrip(r)
	if err != nil {
		if g.Unsent != nil && g.Unsent(err) {
			return nil, notStored, err
		}
		return nil, inDoubt, err
	}
	defer func() { _ = got.Body.Close() }()
	text, err := io.ReadAll(io.LimitReader(got.Body, maxResponseBytes))
	lacksField := got.StatusCode == http.StatusBadRequest && bytes.Contains(text, []byte("unknown field"))
	switch {
	case lacksField && slices.ContainsFunc(work, inheritsKey) && !slices.ContainsFunc(work, isUnfinished):
		return g.post(ctx, peer, path, withoutInheritedKeys(work))
	case lacksField:
		return nil, invalidBatch, fmt.Errorf("the peer lacks a field of the job, and must be upgraded: %.200s", text)
	case got.StatusCode == http.StatusBadRequest || got.StatusCode == http.StatusRequestEntityTooLarge:
		return nil, invalidBatch, fmt.Errorf("status %d: %.200s", got.StatusCode, text)
	case got.StatusCode/100 == 4 || got.StatusCode == http.StatusServiceUnavailable:
		return nil, notStored, fmt.Errorf("status %d: %.200s", got.StatusCode, text)
	case got.StatusCode != http.StatusOK:
		return nil, inDoubt, fmt.Errorf("status %d: %.200s", got.StatusCode, text)
	case err != nil:
		return nil, inDoubt, err
	}
	return text, responded, nil
}

func inheritsKey(h store.Handed) bool { return h.Job.InheritsKey() }

func isUnfinished(h store.Handed) bool { return !h.Finished() }

// withoutInheritedKeys returns copies of finished jobs for v0.13.0, whose reruns have no idempotency key. An unfinished
// rerun must not move there, or no job would hold its key, and a repeat would run.
func withoutInheritedKeys(work []store.Handed) []store.Handed {
	work = slices.Clone(work)
	for i, h := range work {
		work[i].Job = new(*h.Job)
		work[i].Job.Inherited, work[i].Job.Request.Submitted = job.InheritedKey{}, job.PayloadHash{}
	}
	return work
}
