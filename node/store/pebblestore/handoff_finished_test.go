package pebblestore_test

import (
	"errors"
	"reflect"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/pebblestore"
)

// importFixture is a store and a peer that imports its finished jobs. Both keep a ledger.
type importFixture struct {
	*testing.T
	origin, peer *pebblestore.Store
}

func withImportFixture(t *testing.T, test func(c importFixture)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		o := pebblestore.Options{Ledger: true}
		c := importFixture{t, openOn(t, o, vfs.NewMem()), openOn(t, o, vfs.NewMem())}
		defer func() { c.ok(errors.Join(c.origin.Close(), c.peer.Close())) }()
		test(c)
	})
}

func (c importFixture) ok(err error) {
	c.Helper()
	if err != nil {
		c.Fatal(err)
	}
}

// finish stores job n as completed with a truncated result.
func (c importFixture) finish(n int64, keep time.Duration, webhook job.WebhookState) *job.Job {
	c.Helper()
	j := benchJob(n)
	_, err := c.origin.Insert(c.Context(), j, store.Default)
	c.ok(err)
	c.end(c.origin, j, keep, webhook)
	return j
}

func (c importFixture) end(s *pebblestore.Store, j *job.Job, keep time.Duration, webhook job.WebhookState) {
	c.Helper()
	state, _ := job.State{}.Finish(job.End{
		Status: job.Completed, At: time.Now().UnixMilli(), Keep: keep.Milliseconds(),
		Result: &job.Result{Status: 200, Body: []byte("wh"), Truncated: true},
	})
	_, err := s.Finish(c.Context(), store.Finish{Job: j, Next: state, Payload: []byte("whole")})
	c.ok(err)
	if webhook != job.WebhookPending {
		c.ok(s.Settle(c.Context(), j.ID, job.Webhook{State: webhook, Attempts: 1}))
	}
}

// copyAll imports the finished jobs of one store into another, and returns their ids and how many were new.
func (c importFixture) copyAll(from, to *pebblestore.Store) (ids []job.ID, added int) {
	c.Helper()
	var copies []store.Handed
	for h, err := range from.Finished(c.Context()) {
		c.ok(err)
		copies, ids = append(copies, h), append(ids, h.Job.ID)
	}
	added, err := to.Import(c.Context(), copies)
	c.ok(err)
	return ids, added
}

func (c importFixture) holder(j *job.Job) job.ID {
	c.Helper()
	h, err := c.peer.Find(c.Context(), j.Request.Key().Hash())
	c.ok(err)
	return h.ID
}

func TestFinishedListsUnexpiredJobsWithoutWorkLatestExpiryFirst(t *testing.T) {
	withImportFixture(t, func(c importFixture) {
		var want []job.ID
		for n := range int64(600) { // more than a page
			want = append(want, c.finish(n, 2*time.Hour-time.Duration(n)*time.Second, job.WebhookDelivered).ID)
		}
		c.finish(600, time.Hour, job.WebhookPending)
		c.finish(601, time.Second, job.WebhookDelivered)
		time.Sleep(time.Second)
		if got, added := c.copyAll(c.origin, c.peer); !slices.Equal(got, want) || added != len(want) {
			c.Errorf("%d jobs were listed and %d imported, want %d in order", len(got), added, len(want))
		}
		if _, added := c.copyAll(c.origin, c.peer); added != 0 {
			c.Errorf("%d jobs were imported twice", added)
		}
	})
}

func TestImportedJobEqualsItsOriginalAndCausesNoWork(t *testing.T) {
	withImportFixture(t, func(c importFixture) {
		ctx, j := c.Context(), c.finish(1, time.Hour, job.WebhookFailed)
		c.copyAll(c.origin, c.peer)
		want, err := c.origin.Get(ctx, j.ID)
		c.ok(err)
		if got, err := c.peer.Get(ctx, j.ID); err != nil || !reflect.DeepEqual(got, want) || c.holder(j) != j.ID {
			c.Errorf("got %+v, %v; want %+v", got, err, want)
		}
		if body, err := c.peer.Payload(ctx, j.ID); string(body) != "whole" {
			c.Errorf("a redelivery would send %q, %v", body, err)
		}
		for id := range c.peer.Left(ctx) {
			c.Errorf("job %s has work left", id)
		}
		if entries, err := c.peer.LedgerBatch(ctx, 10); len(entries) != 0 || err != nil {
			c.Errorf("the ledger has %v, %v", entries, err)
		}
		time.Sleep(time.Hour)
		if n, err := c.peer.Expire(ctx, time.Now(), 10); n != 1 || err != nil {
			c.Errorf("%d jobs expired, %v", n, err)
		}
	})
}

func TestImportedJobLeavesItsKeyToTheJobThatHasIt(t *testing.T) {
	withImportFixture(t, func(c importFixture) {
		ctx, j := c.Context(), c.finish(1, time.Hour, job.WebhookFailed)
		other := benchJob(2)
		other.Request = j.Request
		_, err := c.peer.Insert(ctx, other, store.Default)
		c.ok(err)
		if _, added := c.copyAll(c.origin, c.peer); added != 1 || c.holder(j) != other.ID {
			c.Fatalf("%d jobs were imported, and job %s has the key", added, c.holder(j))
		}

		// The key also stays when the imported job is handed on for a redelivery.
		_, err = c.peer.Owe(ctx, j.ID)
		c.ok(err)
		pending, err := c.peer.Get(ctx, j.ID)
		c.ok(err)
		offered, err := c.peer.Offer(ctx, "origin", []store.Handed{store.NewHanded(pending, nil)})
		c.ok(err)
		adoptAndForget(c.T, c.peer, c.origin, offered)
		if got, err := c.origin.Get(ctx, j.ID); got.Webhook.State != job.WebhookPending || c.holder(j) != other.ID {
			c.Errorf("the webhook is %q, %v, and job %s has the key", got.Webhook.State, err, c.holder(j))
		}
	})
}

// The origin never learned that the peer adopted the job. Taking it back would run it twice.
func TestImportSettlesAnOfferThatThePeerHasFinished(t *testing.T) {
	withImportFixture(t, func(c importFixture) {
		ctx, j := c.Context(), benchJob(1)
		_, err := c.origin.Insert(ctx, j, store.Default)
		c.ok(err)
		queued, err := c.origin.Get(ctx, j.ID)
		c.ok(err)
		offered, err := c.origin.Offer(ctx, "peer", []store.Handed{store.NewHanded(queued, nil)})
		c.ok(err)
		_, err = c.peer.Adopt(ctx, offered)
		c.ok(err)
		c.end(c.peer, offered[0].Job, time.Hour, job.WebhookDelivered)
		c.copyAll(c.peer, c.origin)
		kept, err := c.origin.Keep(ctx, "peer", offered)
		c.ok(err)
		if got, err := c.origin.Get(ctx, j.ID); len(kept) != 0 || got.Webhook.State != job.WebhookDelivered {
			c.Errorf("%d jobs were taken back; the job is %+v, %v", len(kept), got, err)
		}
	})
}

func TestFinishedJobsWithAKeyComeFirst(t *testing.T) {
	withImportFixture(t, func(c importFixture) {
		keyed, call := c.finish(1, time.Minute, job.WebhookDelivered), benchJob(2)
		call.Request.Attached = true
		_, err := c.origin.Insert(c.Context(), call, store.Default)
		c.ok(err)
		c.end(c.origin, call, time.Hour, job.WebhookDelivered)
		for _, from := range []*pebblestore.Store{c.origin, c.peer} {
			if ids, _ := c.copyAll(from, c.peer); !slices.Equal(ids, []job.ID{keyed.ID, call.ID}) {
				c.Errorf("got %v", ids)
			}
		}
	})
}
