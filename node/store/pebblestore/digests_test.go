package pebblestore

import (
	"errors"
	"slices"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

func digestIDs(t *testing.T, s *Store) (ids []job.ID) {
	t.Helper()
	for d, err := range s.Digests(t.Context()) {
		if err != nil {
			t.Fatal(err)
		}
		ids = append(ids, d.ID)
	}
	return ids
}

// v0.12.0 ends and deletes jobs without their digests, and reserves sequence numbers without the copy.
func TestDigestsAreRebuiltAfterARollback(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		o := Options{Dir: "data", FS: vfs.NewMem()}
		s, err := Open(t.Context(), o)
		if err != nil {
			t.Fatal(err)
		}
		jobs := newCohort(t, s, 1)
		want := digestIDs(t, s)
		b := s.db.NewBatch()
		err = s.get(appendID(nil, kindDigest, jobs.settled), func(d []byte) error {
			return b.Set(appendID(nil, kindDigest, job.ID{9}), d, nil)
		})
		err = errors.Join(err, b.Delete(appendID(nil, kindDigest, jobs.settled), nil),
			setMeta(b, metaSequence, uint64(s.committer.reservedSeq)+1), b.Commit(pebble.Sync), s.Close())
		if err != nil {
			t.Fatal(err)
		}
		if s, err = Open(t.Context(), o); err != nil {
			t.Fatal(err)
		}
		defer s.Close()
		for range 2 { // during the rebuild and after it
			page, err := s.List(t.Context(), store.Query{Webhook: job.WebhookDelivered, Limit: 9})
			if err != nil || len(page.Jobs) != 1 || page.Jobs[0].Job.ID != jobs.settled {
				t.Errorf("the filter finds %v, %v", page.Jobs, err)
			}
			if got := digestIDs(t, s); !slices.Equal(got, want) {
				t.Errorf("the digests are %v, want %v", got, want)
			}
		}
	})
}
