package retention_test

import (
	"context"
	"iter"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/retention"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// index is a store.Indexer whose jobs take half their size on disk. The last byte of an ID names the job.
type index struct{ digests []store.Digest }

// newIndex returns jobs of 2 MB, oldest first. A digit is a completed job, F a failed one, R one with a rejected
// webhook, P one with a pending webhook, and M one within its minimum retention.
func newIndex(names string) *index {
	var x index
	for i, name := range []byte(names) {
		d := store.Digest{ID: job.ID{5: byte(i + 1), 15: name}, Bytes: 2e6, Status: job.Completed}
		switch name {
		case 'F':
			d.Status = job.Failed
		case 'R':
			d.Webhook = job.WebhookRejected
		case 'P':
			d.Webhook = job.WebhookPending
		case 'M':
			d.MinExpiry = time.Now().Add(time.Hour).UnixMilli()
		}
		x.digests = append(x.digests, d)
	}
	return &x
}

func (x *index) Digests(context.Context) iter.Seq2[store.Digest, error] {
	return func(yield func(store.Digest, error) bool) {
		for _, d := range slices.Clone(x.digests) {
			if !yield(d, nil) {
				return
			}
		}
	}
}

func (x *index) Delete(_ context.Context, ids []job.ID) error {
	x.digests = slices.DeleteFunc(x.digests, func(d store.Digest) bool { return slices.Contains(ids, d.ID) })
	return nil
}

func (*index) DiskBytes(_ context.Context, first, last job.ID) (int64, error) {
	return int64(last[5]-first[5]+1) * 1e6, nil
}

func (*index) Reclaim(context.Context, job.ID, job.ID) error { return nil }

func TestJobsOfAPeerDoNotDisplaceTheOwn(t *testing.T) {
	x := newIndex("12345")
	for i := 2; i < 5; i++ {
		x.digests[i].ID[6] = 1
	}
	h := retention.History{Store: x, MaxCompleted: 2}
	if _, err := h.Trim(t.Context(), 99e6, 0); err != nil || len(x.digests) != 4 || x.digests[2].ID[15] != '4' {
		t.Errorf("%v are left; %v", x.digests, err)
	}
}

func TestHistoryDeletesTheOldestCompletedJobsFirst(t *testing.T) {
	for name, c := range map[string]struct {
		maxCompleted   int
		limit, lacking int64
		want           string
	}{
		"with room":              {9, 20e6, 0, "PMF1R234"},
		"too many":               {1, 20e6, 0, "PMFR4"},
		"over half of the limit": {9, 9.8e6, 0, "PMFR34"},
		"the store lacks some":   {9, 19e6, 2e6, "PMFR4"},
		"the store lacks more":   {9, 19e6, 4e6, "PMR"},
		"the store lacks all":    {9, 19e6, 99e6, "PM"},
	} {
		x := newIndex("PMF1R234")
		h := retention.History{Store: x, MaxCompleted: c.maxCompleted, Logger: slog.New(slog.DiscardHandler)}
		_, err := h.Trim(t.Context(), c.limit, c.lacking)
		var got []byte
		for _, d := range x.digests {
			got = append(got, d.ID[15])
		}
		if string(got) != c.want || err != nil || h.Jobs() != int64(len(got)-2) || h.Bytes()/1e6 != h.Jobs() {
			t.Errorf("%s: %s are left, want %s; the history has %d jobs and %d bytes; %v", name, got, c.want, h.Jobs(), h.Bytes(), err)
		}
	}
}
