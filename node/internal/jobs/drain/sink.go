package drain

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Send posts a JSON body to a URL and returns the response status, or an error if there was no response. It must return when ctx
// ends. Any authentication of the request is its responsibility.
type Send func(ctx context.Context, url string, body []byte) (status int, err error)

// Keys is the shared idempotency store.
type Keys interface {
	// SetAll writes key entries, given by wire hash, and returns an error unless all were written. The implementation chooses the
	// key prefix and the TTL. It must return when ctx ends.
	SetAll(ctx context.Context, values map[string]string) error
}

// Results copies the results of the given jobs to the shared idempotency store and returns their keys there by job ID. It omits
// jobs that the node no longer has. An error means that some results were not copied.
type Results func(ctx context.Context, ids []job.ID) (map[job.ID]string, error)

// sink is the destination of ledger batches.
type sink interface {
	// write returns nil once the sink has accepted the whole batch.
	write(ctx context.Context, why Event, batch []job.LedgerEntry) error
}

// webhookSink posts batches to a URL.
type webhookSink struct {
	url  string
	send Send
}

// message is the JSON body of a batch. The receiver detects duplicates by BatchID.
type message struct {
	Event         Event     `json:"event"`
	BatchID       string    `json:"batch_id"`
	SequenceStart job.Order `json:"sequence_start"`
	SequenceEnd   job.Order `json:"sequence_end"`
	FlushedAt     string    `json:"flushed_at"` // RFC 3339, UTC
	Ledger        []entry   `json:"ledger"`
}

type entry struct {
	Sequence   job.Order  `json:"sequence"`
	KeyHash    string     `json:"idempotent_key_hash"`
	JobID      string     `json:"job_id"`
	Status     job.Status `json:"status"`
	RecordedAt int64      `json:"recorded_at"` // Unix ms
}

func batchID(batch []job.LedgerEntry) string {
	return fmt.Sprintf("%d-%d", batch[0].Sequence, batch[len(batch)-1].Sequence)
}

func (w webhookSink) write(ctx context.Context, why Event, batch []job.LedgerEntry) error {
	m := message{
		Event: why, BatchID: batchID(batch), SequenceStart: batch[0].Sequence, SequenceEnd: batch[len(batch)-1].Sequence,
		FlushedAt: time.Now().UTC().Format(time.RFC3339),
	}
	for _, e := range batch {
		m.Ledger = append(m.Ledger, entry{e.Sequence, e.KeyHash, e.ID.String(), e.Status, e.RecordedAt})
	}
	body, err := json.Marshal(m)
	if err != nil {
		return err
	}
	status, err := w.send(ctx, w.url, body)
	if err == nil && (status < 200 || status > 299) {
		err = fmt.Errorf("the drain sink returned %d %s", status, http.StatusText(status))
	}
	return err
}

// valkeySink writes batches to the shared idempotency store.
type valkeySink struct {
	keys    Keys
	results Results // nil if results are not stored
}

// keyEntry is the JSON value stored for an idempotency key.
type keyEntry struct {
	JobID      string     `json:"job_id"`
	Status     job.Status `json:"status"`
	RecordedAt int64      `json:"recorded_at"` // Unix ms
	Source     string     `json:"source"`
	ResultKey  string     `json:"result_key,omitempty"`
	Payload    string     `json:"payload,omitempty"`
	User       string     `json:"user,omitempty"`
}

// write sets the keys of the batch. If two entries have the same key, the later one wins. Results are written first, because the
// keys refer to them and the node may delete its own copies afterwards. It skips reruns without a key.
func (r valkeySink) write(ctx context.Context, _ Event, batch []job.LedgerEntry) error {
	batch = slices.DeleteFunc(slices.Clone(batch), func(e job.LedgerEntry) bool { return e.Rerun })
	if len(batch) == 0 {
		return nil
	}
	names, err := r.keepResults(ctx, batch)
	if err != nil {
		return err
	}
	values := make(map[string]string, len(batch))
	for _, e := range batch {
		text, err := json.Marshal(keyEntry{
			JobID: e.ID.String(), Status: e.Status, RecordedAt: e.RecordedAt, Source: "aquifer", ResultKey: names[e.ID],
			Payload: e.Payload, User: e.UserHash,
		})
		if err != nil {
			return err
		}
		values[e.KeyHash] = string(text)
	}
	return r.keys.SetAll(ctx, values)
}

func (r valkeySink) keepResults(ctx context.Context, batch []job.LedgerEntry) (map[job.ID]string, error) {
	if r.results == nil {
		return nil, nil
	}
	ids := make([]job.ID, len(batch))
	for i, e := range batch {
		ids[i] = e.ID
	}
	return r.results(ctx, ids)
}
