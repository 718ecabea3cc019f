package operations

import (
	"context"
	"log/slog"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/fxamacker/cbor/v2"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// node is the node "self" of the region "ord", with a store in memory.
type node struct {
	*Service
	t     *testing.T
	table *fleetstate.Table

	mu   sync.Mutex // guards the fields below
	jobs map[job.ID]job.Snapshot
	full bool
}

func play(t *testing.T, scene func(t *testing.T, n *node)) {
	synctest.Test(t, func(t *testing.T) {
		self := fleetstate.NodeName{Region: "ord", ID: "self"}
		table, _ := fleetstate.Open(t.Context(), fleetstate.Config{Self: self}) // it has no store to fail
		n := &node{t: t, table: table, jobs: map[job.ID]job.Snapshot{}}
		n.Service = New(Config{
			Self: self, Table: table, Absentees: allStopped{}, Jobs: n, Retention: time.Hour,
			ParseFilter:  func(params url.Values) (Filter, error) { return byStatus(params.Get("response_status")), nil },
			HasTombstone: func(job.ID) bool { return false }, Logger: slog.New(slog.DiscardHandler),
		})
		go n.Run(t.Context(), n) //nolint:errcheck // it returns nil
		scene(t, n)
	})
}

// byStatus selects the jobs whose latest response has a status.
type byStatus string

func (byStatus) StoreQuery() store.Query { return store.Query{} }

func (f byStatus) Matches(s job.Snapshot) bool {
	return strconv.Itoa(s.State.LatestStatus()) == string(f)
}

type allStopped struct{}

func (allStopped) Nodes(name string) []fleetstate.NodeName { return []fleetstate.NodeName{{ID: name}} }
func (allStopped) Stopped(context.Context, string) bool    { return true }
func (allStopped) Emptied(Request) []string                { return nil }
func (allStopped) Foreign() map[job.NodeTag]int64          { return nil }
func (allStopped) Released(fleetstate.NodeName) bool       { return false }

func (n *node) Get(_ context.Context, id job.ID) (job.Snapshot, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if s, ok := n.jobs[id]; ok {
		return s, nil
	}
	return job.Snapshot{}, store.ErrNotFound
}

func (n *node) List(_ context.Context, q store.Query) (store.Page, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	other := func(s job.Snapshot) bool { return !q.Matches(s) || s.Job.ID.String() >= q.Before.String() }
	return store.Page{Jobs: slices.DeleteFunc(slices.Collect(maps.Values(n.jobs)), other)}, nil
}

func (n *node) change(edit func()) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.full {
		return store.ErrFull
	}
	edit()
	return nil
}

func (n *node) setFull(full bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.full = full
}

func (n *node) Cancel(_ context.Context, id job.ID) error {
	return n.change(func() { n.jobs[id] = effect{cancelledAt: time.Now().UnixMilli()}.applyTo(n.jobs[id]) })
}

func (n *node) DropWebhook(context.Context, job.ID) error { return nil }

func (n *node) Delete(_ context.Context, jobs map[job.ID]job.Key) error {
	return n.change(func() { maps.DeleteFunc(n.jobs, func(id job.ID, _ job.Snapshot) bool { return jobs[id] != job.Key{} }) })
}

func (n *node) FreeKeys(context.Context, Request, Filter, func(job.ID) bool) error { return nil }

// jobOf returns an unfinished job of ada that a node has accepted, at a time from now on that node's clock.
func jobOf(acceptor string, at time.Duration) job.Snapshot {
	created, tag := time.Now().Add(at), job.TagOf(acceptor)
	id := job.FirstIDAt(created)
	copy(id[6:], tag[:])
	return job.Snapshot{Job: &job.Job{ID: id, CreatedAt: created.UnixMilli(), Request: job.Request{UserID: "ada"}}}
}

func (n *node) add(s job.Snapshot) job.ID {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.jobs[s.Job.ID] = s
	return s.Job.ID
}

// receive gives the node an operation that the node "writer" of a region has just made. skews has how far each clock is
// ahead, by region and ID.
func (n *node) receive(r Request, region string, skews map[string]time.Duration) Operation {
	op := Operation{
		ID: strconv.Itoa(n.table.Len(operationKind)), Request: r, Region: region,
		At: time.Now().Add(skews[region+"/writer"]).UnixMilli(), Expires: time.Now().Add(time.Hour).UnixMilli(),
	}
	for name, skew := range skews {
		region, id, _ := strings.Cut(name, "/")
		op.Clocks = append(op.Clocks, nodeTime{fleetstate.NodeName{Region: region, ID: id}, time.Now().Add(skew).UnixMilli()})
	}
	n.table.Put(op.record())
	synctest.Wait()
	return op
}

func (n *node) wantCancelled(want bool, s job.Snapshot, what string) {
	n.t.Helper()
	if got := n.Cancels(n.t.Context(), s); got != want {
		n.t.Errorf("%s: cancelled is %v", what, got)
	}
}

var cancelAda = Request{Action: Cancel, User: "ada"}

func TestOperationSparesLaterJobsWhateverTheClocks(t *testing.T) {
	for _, skewed := range []string{"ord/writer", "ord/self", "ord/dead"} {
		for _, skew := range []time.Duration{5 * time.Minute, -5 * time.Minute} {
			play(t, func(_ *testing.T, n *node) {
				// The test's clock is that of self, so the others are off if that one is.
				skews := map[string]time.Duration{"ord/writer": 0, "ord/self": 0, "ord/dead": 0, skewed: skew}
				if skewed == "ord/self" {
					skews = map[string]time.Duration{"ord/writer": -skew, "ord/self": 0, "ord/dead": -skew}
				}
				n.receive(cancelAda, "ord", skews)
				time.Sleep(2 * time.Second)
				for name, skew := range skews {
					id := strings.TrimPrefix(name, "ord/")
					n.wantCancelled(true, jobOf(id, skew-3*time.Second), skewed+" is off, and the job of "+id+" is earlier")
					n.wantCancelled(false, jobOf(id, skew-time.Second), skewed+" is off, and the job of "+id+" is later")
				}
			})
		}
	}
}

func TestNodeWhoseClockWasSetBackTellsItsEarlierJobsFromItsLaterOnes(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		earlier := n.add(jobOf("self", 4*time.Minute))
		n.receive(cancelAda, "ord", map[string]time.Duration{"ord/writer": 0, "ord/self": 5 * time.Minute})
		time.Sleep(time.Second)
		n.wantCancelled(false, jobOf("self", 0), "a later job")
		if s, _ := n.Get(t.Context(), earlier); !s.State.Cancelled() || n.table.Len(receiptKind) != 1 {
			t.Errorf("the earlier job is %+v, with %d receipts", s.State, n.table.Len(receiptKind))
		}
	})
}

func TestReceiptSparesTheJobsOfANewNodeWithASlowClock(t *testing.T) {
	play(t, func(_ *testing.T, n *node) {
		op := n.receive(cancelAda, "ord", map[string]time.Duration{"ord/writer": 0, "ord/self": 0})
		got := nodeTime{fleetstate.NodeName{Region: "ord", ID: "new"}, time.Now().Add(-5 * time.Minute).UnixMilli()}
		value, _ := cbor.Marshal(receipt{op.ID, got})
		n.table.Put(fleetstate.Record{Kind: receiptKind, Key: "k", Scope: fanout.Fleet, Value: value})
		n.wantCancelled(false, jobOf("new", -4*time.Minute), "its job")
		n.wantCancelled(true, jobOf("unknown", -4*time.Minute), "the job of a node without a receipt")
	})
}

func TestOperationOfAnotherRegionCoversOnlyTheJobsFromThere(t *testing.T) {
	play(t, func(_ *testing.T, n *node) {
		nodes := map[string]time.Duration{"ams/writer": 0, "ams/dead": 0, "ams/twin": 0, "ord/twin": 0, "ord/self": 0}
		n.receive(Request{Action: Cancel, OnlyRegion: true}, "ams", nodes)
		n.wantCancelled(true, jobOf("dead", -time.Second), "a job from ams")
		n.wantCancelled(false, jobOf("self", -time.Second), "a job of ord")
		n.wantCancelled(false, jobOf("twin", -time.Second), "a job of an ID that both regions use")
	})
}

func TestOperationJudgesAJobAsItWasThen(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		attempt := func(at time.Duration, status int) job.Attempt {
			return job.Attempt{StartedAt: time.Now().Add(at).UnixMilli(), Status: status}
		}
		then, since := jobOf("self", -time.Minute), jobOf("self", -time.Minute)
		then.State.Attempts = []job.Attempt{attempt(-time.Second, 503), attempt(time.Second, 429)}
		since.State.Attempts = []job.Attempt{attempt(-time.Second, 429), attempt(time.Second, 503)}
		n.receive(Request{Action: Cancel, Filter: "response_status=503"}, "ord", nil)
		n.wantCancelled(true, then, "a job that had the status then")
		n.wantCancelled(false, since, "a job that has got it since")

		n.receive(Request{Action: Delete, User: "ada"}, "ord", nil)
		earlier, later := time.Now().UnixMilli()-1, time.Now().UnixMilli()+1
		for what, c := range map[string]struct {
			endedAt int64
			webhook job.Webhook
			deleted bool
		}{
			"finished":                   {earlier, job.Webhook{State: job.WebhookDelivered, DeliveredAt: earlier}, true},
			"unfinished":                 {later, job.Webhook{}, false},
			"waiting for its webhook":    {earlier, job.Webhook{State: job.WebhookDelivered, DeliveredAt: later}, false},
			"still waiting for the same": {earlier, job.Webhook{State: job.WebhookPending}, false},
		} {
			s := jobOf("self", -time.Minute)
			s.State, s.Webhook = job.State{Status: job.Completed, EndedAt: c.endedAt}, c.webhook
			if _, shown := n.ApplyToCopy(s); shown == c.deleted {
				t.Errorf("a job that was %s: shown is %v", what, shown)
			}
		}
	})
}

func TestArrivingJobIsHiddenAtOnceAndDeletedWhenTheStoreCan(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		n.receive(Request{Action: Delete, User: "ada"}, "ord", nil)
		n.setFull(true)
		s := jobOf("dead", -time.Minute)
		s.State = job.State{Status: job.Completed, EndedAt: s.Job.CreatedAt}
		id := n.add(s)
		n.Arrived(s.Job)
		began := time.Now()
		_, err := n.Shown().Get(t.Context(), id)
		page, _ := n.Shown().List(t.Context(), store.Query{Before: job.FirstRecordID()})
		if err == nil || len(page.Jobs) > 0 || time.Since(began) > sweepWait {
			t.Errorf("after %v, the job gets %v, and is listed %d times", time.Since(began), err, len(page.Jobs))
		}
		n.setFull(false)
		time.Sleep(maxPause)
		if _, err := n.Get(t.Context(), id); err == nil {
			t.Error("the store keeps the job")
		}
	})
}

func TestOperationBeyondALimitIsNotStoredAndSaysSo(t *testing.T) {
	play(t, func(t *testing.T, n *node) {
		storeOne := func(r Request) Outcome { return n.Store(t.Context(), r, n.Now(), []string{"dead"}) }
		for range maxFiltersForUser {
			if o := storeOne(cancelAda); o.ID == "" || o.MayStillRun {
				t.Fatalf("got %+v", o)
			}
		}
		for _, r := range []Request{cancelAda, {Action: Cancel, Filter: strings.Repeat("a", maxRequestBytes+1)}} {
			if o := storeOne(r); o.ID != "" || !o.MayStillRun {
				t.Errorf("got %+v", o)
			}
		}
		if o := storeOne(Request{Action: Cancel, User: "bob"}); o.ID == "" {
			t.Error("another user's operation is not stored")
		}
		time.Sleep(time.Hour + forgetInterval)
		if o := storeOne(cancelAda); o.ID == "" || len(n.Service.List(t.Context())) != 1 {
			t.Errorf("after the expiry, got %+v", o)
		}
	})
}

// since selects the jobs that were accepted from a time on.
type since int64

func (since) StoreQuery() store.Query { return store.Query{} }

func (f since) Matches(s job.Snapshot) bool { return s.Job.CreatedAt >= int64(f) }

func TestTimesOfAFilterAreThoseOfItsWriter(t *testing.T) {
	play(t, func(_ *testing.T, n *node) {
		lastMinute := since(time.Now().Add(-time.Minute).UnixMilli())
		n.cfg.ParseFilter = func(url.Values) (Filter, error) { return lastMinute, nil }
		skews := map[string]time.Duration{"ord/writer": 0, "ord/slow": -5 * time.Minute}
		n.receive(Request{Action: Cancel, Filter: "since=1"}, "ord", skews)
		n.wantCancelled(true, jobOf("slow", -5*time.Minute-time.Second), "a job of the last minute")
		n.wantCancelled(false, jobOf("slow", -7*time.Minute), "an earlier job")
	})
}
