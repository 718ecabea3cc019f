package results_test

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/results"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A second node finds the first node's job at every stage, from the claim until the job has finished.
func TestKeyIsDeduplicatedAcrossNodes(t *testing.T) {
	t.Parallel()
	s, a, b := pair(t)
	first, second := a.job("u", "k"), b.job("u", "k")
	a.mustClaim(first)
	claim := s.Get(entryKey(first))
	a.Stored(first)
	valkeytest.Until(t, func() error { // Stored writes in the background.
		if s.Get(entryKey(first)) == claim {
			return errors.New("the claim is not confirmed")
		}
		return nil
	})
	if h := b.wantDuplicate(second, first, job.Queued); h.ResultKey != "" {
		t.Errorf("a job that has not ended has a result at %s", h.ResultKey)
	}
	if h := b.Find(t.Context(), second.Request.Key()); h == nil || h.ID != first.ID {
		t.Errorf("found %+v", h)
	}
	a.Ended(ended(first, "done"), nil)
	waitForValue(t, s, entryKey(first), map[string]any{"status": "completed"})
	if h := b.wantDuplicate(second, first, job.Completed); h.ResultKey != resultKey(first) {
		t.Errorf("the result is at %q", h.ResultKey)
	}
	b.mustClaim(b.job("other", "k"))
	if a.counted("aquifer_remote_claims_total", "claimed") != 1 || b.counted("aquifer_remote_claims_total", "duplicate") != 2 {
		t.Error("claims are not counted")
	}
}

// A node detects that another node used the key for a different payload.
func TestMismatch(t *testing.T) {
	t.Parallel()
	s, a, b := pair(t)
	first, same, other := a.job("u", "k"), b.job("u", "k"), b.job("u", "k")
	other.Request.Body = []byte("something else")
	same.Request.Headers = append(same.Request.Headers, job.Header{Name: "Authorization", Value: "Bearer renewed"})
	a.mustClaim(first)
	a.Stored(first)
	meets := func(status job.Status) {
		h := b.wantDuplicate(same, first, status)
		if h.Mismatch(&same.Request) || !h.Inexact(&same.Request) || !h.Mismatch(&other.Request) {
			t.Errorf("%s: wrong payload mismatch", status)
		}
	}
	meets(job.Queued)
	a.Ended(ended(first, "done"), nil)
	waitForValue(t, s, entryKey(first), map[string]any{"status": "completed"})
	meets(job.Completed)
	s.Do("SET", entryKey(first), `{"job_id":"`+first.ID.String()+`"}`)
	if h := b.wantDuplicate(same, first, job.Queued); h.Mismatch(&other.Request) {
		t.Error("an entry without a payload hash is a mismatch")
	}
	ofV0130 := fmt.Sprintf(`{"job_id":"%s","payload":"%x"}`, first.ID, first.Request.Payload())
	s.Do("SET", entryKey(first), ofV0130)
	if h := b.wantDuplicate(same, first, job.Queued); h.Mismatch(&first.Request) || !h.Mismatch(&other.Request) {
		t.Error("an entry without a fingerprint is not compared by its payload hash")
	}
}

// Until the claimed job is stored, other nodes find no job and their claims fail with a retryable error.
func TestUnconfirmedClaimIsNotADuplicate(t *testing.T) {
	t.Parallel()
	s, a, b := pair(t)
	first, second := a.job("u", "k"), b.job("u", "k")
	a.mustClaim(first)
	if h := b.Find(t.Context(), second.Request.Key()); h != nil {
		t.Errorf("found %+v", h)
	}
	_, err := b.Claim(t.Context(), second.Request.Key(), second.ID, 0)
	if f, ok := errors.AsType[*fault.Error](err); !ok || f.Kind != fault.Unavailable || f.RetryAfter == 0 {
		t.Errorf("got %v", err)
	}
	if left, _ := s.Do("PTTL", entryKey(first)).AsInt64(); left <= 0 || left > 30_000 {
		t.Errorf("a claim whose node dies lives %d ms", left)
	}
	tried := a.job("u", "tried")
	if h, err := a.Claim(t.Context(), tried.Request.Key(), tried.ID, 10*time.Minute); h != nil || err != nil {
		t.Errorf("the key is held: %+v, %v", h, err)
	}
	if left, _ := s.Do("PTTL", entryKey(tried)).AsInt64(); left <= 600_000 || left > 630_000 {
		t.Errorf("a claim whose job is tried for 10 min lives %d ms", left)
	}
	if got := waitForValue(t, s, entryKey(first), nil); got["job_id"] != nil {
		t.Errorf("a node that knows no claims takes this for a job: %v", got)
	}
	// A waiting claim returns the job once it is stored.
	waits := make(chan *results.Holder)
	go func() {
		for {
			if h, err := b.Claim(context.Background(), second.Request.Key(), second.ID, 0); err == nil {
				waits <- h
				return
			}
		}
	}()
	a.Stored(first)
	if h := <-waits; h == nil || h.ID != first.ID {
		t.Errorf("got %+v", h)
	}
}

func TestAbandon(t *testing.T) {
	t.Parallel()
	s, a, b := pair(t)
	first, second := a.job("u", "k"), b.job("u", "k")
	a.mustClaim(first)
	b.Abandon(t.Context(), second.Request.Key(), second.ID) // b does not hold the claim
	gone, cancel := context.WithCancel(t.Context())
	cancel()
	a.Abandon(gone, first.Request.Key(), first.ID)
	b.mustClaim(second)
	b.Stored(second)
	waitForValue(t, s, entryKey(second), map[string]any{"job_id": second.ID.String()})
	a.Abandon(t.Context(), first.Request.Key(), first.ID) // another job owns the key
	a.wantDuplicate(first, second, job.Queued)
	b.Abandon(t.Context(), second.Request.Key(), second.ID)
	a.mustClaim(first)
	a.Ended(ended(first, "done"), nil)
	waitForValue(t, s, entryKey(first), map[string]any{"status": "completed"})
	a.Abandon(t.Context(), first.Request.Key(), first.ID) // the entry of a completed job is never deleted
	b.wantDuplicate(second, first, job.Completed)
}

// Void frees the key of a discarded job, whatever was written for it. It leaves another job's entry alone.
func TestVoid(t *testing.T) {
	t.Parallel()
	s, a, b := pair(t)
	claimed, stored, other := a.job("u", "claimed"), a.job("u", "stored"), b.job("u", "other")
	a.mustClaim(claimed)
	a.mustClaim(stored)
	a.Stored(stored)
	b.mustClaim(other)
	b.Stored(other)
	for _, j := range []*job.Job{claimed, stored, other} {
		valkeytest.Until(t, func() error {
			if s.Get(entryKey(j)) == "" {
				return errors.New("nothing is told")
			}
			return nil
		})
	}
	waitForValue(t, s, entryKey(other), map[string]any{"job_id": other.ID.String()})
	a.Void(claimed)
	a.Void(stored)
	a.Void(a.job("u", "other"))
	mark := a.job("u", "mark")
	a.Stored(mark)
	waitForValue(t, s, entryKey(mark), map[string]any{"job_id": mark.ID.String()})
	b.mustClaim(b.job("u", "claimed"))
	b.mustClaim(b.job("u", "stored"))
	a.wantDuplicate(a.job("u", "other"), other, job.Queued)
}

// Several claims by one node all succeed, because that node's store decides between them.
func TestClaimsOfOneNodeAllSucceed(t *testing.T) {
	t.Parallel()
	s, a, b := pair(t)
	loser, winner := a.job("u", "k"), a.job("u", "k")
	a.mustClaim(loser)
	a.mustClaim(winner)
	a.Stored(winner)
	waitForValue(t, s, entryKey(winner), map[string]any{"job_id": winner.ID.String()})
	a.Abandon(t.Context(), loser.Request.Key(), loser.ID)
	b.wantDuplicate(b.job("u", "k"), winner, job.Queued)
}

// A node that stored its job while Valkey was unavailable does not overwrite another node's claim.
func TestLateStoredDoesNotOverwriteAClaim(t *testing.T) {
	t.Parallel()
	s, a, b := pair(t)
	alone, second, mark := a.job("u", "k"), b.job("u", "k"), a.job("u", "mark")
	b.mustClaim(second)
	a.Stored(alone)
	a.Stored(mark)
	waitForValue(t, s, entryKey(mark), map[string]any{"job_id": mark.ID.String()})
	waitForValue(t, s, entryKey(second), map[string]any{"claim": second.ID.String()})
	b.Stored(second)
	waitForValue(t, s, entryKey(second), map[string]any{"job_id": second.ID.String()})
}

// If many nodes claim one key at once, exactly one wins.
func TestConcurrentClaimsHaveOneWinner(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	var accepted, duplicates atomic.Int32
	var all sync.WaitGroup
	for i := range 10 {
		n := start(t, config(s.URL(), fmt.Sprint("n", i)))
		j := n.job("u", "k")
		all.Go(func() {
			for {
				h, err := n.Claim(context.Background(), j.Request.Key(), j.ID, 0)
				switch {
				case err != nil:
					continue
				case h != nil:
					duplicates.Add(1)
				default:
					accepted.Add(1)
					n.Stored(j)
				}
				return
			}
		})
	}
	all.Wait()
	if accepted.Load() != 1 || duplicates.Load() != 9 {
		t.Errorf("%d accepted, %d duplicates", accepted.Load(), duplicates.Load())
	}
}

// Two users whose keys have the same wire hash do not get each other's jobs.
func TestKeysWithEqualWireHashesStayDistinct(t *testing.T) {
	t.Parallel()
	s, a, b := pair(t)
	first, second := a.job("a", "b:c"), b.job("a:b", "c")
	if entryKey(first) != entryKey(second) {
		t.Fatal("they do not look alike")
	}
	a.mustClaim(first)
	b.mustClaim(second) // also when the key is only claimed
	a.Stored(first)
	a.Ended(ended(first, "secret"), nil)
	waitForValue(t, s, entryKey(first), map[string]any{"status": "completed"})
	b.mustClaim(second)
	if h := b.Find(t.Context(), second.Request.Key()); h != nil {
		t.Errorf("found %+v", h)
	}
	_, err := results.Reader{Region: b.Region}.Result(t.Context(), second.Request.Key())
	if !fault.Is(err, fault.NotFound) {
		t.Errorf("got %v", err)
	}
}

func TestSharedScope(t *testing.T) {
	t.Parallel()
	s, a, b := pair(t)
	first, second := a.job("u", "k"), b.job("v", "k")
	first.Request.Scope, second.Request.Scope = job.ScopeShared, job.ScopeShared
	a.mustClaim(first)
	a.Ended(ended(first, "for all"), nil)
	waitForValue(t, s, entryKey(first), map[string]any{"status": "completed", "user": nil})
	b.wantDuplicate(second, first, job.Completed)
	b.mustClaim(b.job("v", "k"))
}

// Entries with fewer fields, or from unknown writers, are handled safely.
func TestForeignEntries(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	n := start(t, config(s.URL(), "a"))
	other := job.ID{1}
	for text, hit := range map[string]bool{
		`{"job_id":"` + other.String() + `","status":"completed","recorded_at":1,"source":"aquifer","result_key":"aqueduct:result:x"}`: true,
		`{"job_id":"` + other.String() + `"}`:                true,
		`{"job_id":"","status":"completed"}`:                 false,
		`{"job_id":"short"}`:                                 false,
		`{"job_id":7}`:                                       false,
		`{"claim":"short"}`:                                  false,
		`{"job_id":"` + other.String() + `","user":"other"}`: false,
		`[]`:   false,
		`null`: false,
		`x`:    false,
	} {
		j := n.job("u", text)
		s.Do("SET", entryKey(j), text)
		h, err := n.Claim(t.Context(), j.Request.Key(), j.ID, 0)
		if err != nil || (h != nil) != hit || hit && h.ID != other {
			t.Errorf("%s: got %+v, %v", text, h, err)
		}
	}
	j := n.job("u", "a list")
	s.Do("LPUSH", entryKey(j), "x")
	n.mustClaim(j)
	n.Stored(j)
	n.Ended(ended(j, "x"), nil)
	valkeytest.Until(t, func() error {
		if got := n.counted("aquifer_remote_records_total", "written"); got != 2 {
			return fmt.Errorf("%v are written", got)
		}
		return nil
	})
	waitForValue(t, s, entryKey(j), map[string]any{"status": "completed"})
}

// A key is retained for as long as its job may run.
func TestKeyOutlivesALongJob(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	n := start(t, config(s.URL(), "a"))
	for name, tt := range map[string]struct{ deadline, least time.Duration }{
		"a day":    {24 * time.Hour, 25 * time.Hour},
		"past":     {-time.Hour, time.Hour},
		"for ever": {1 << 62, 300 * 24 * time.Hour},
	} {
		j := n.job("u", name)
		j.Deadline = time.Now().Add(tt.deadline).UnixMilli()
		n.mustClaim(j)
		n.Stored(j)
		waitForValue(t, s, entryKey(j), map[string]any{"job_id": j.ID.String()})
		if left, _ := s.Do("PTTL", entryKey(j)).AsInt64(); left < tt.least.Milliseconds() {
			t.Errorf("%s: the key is held for %d ms", name, left)
		}
	}
}

func TestNilRegionGrantsEveryClaim(t *testing.T) {
	var r *results.Region
	j := (&node{}).job("u", "k")
	if h, err := r.Claim(t.Context(), j.Request.Key(), j.ID, 0); h != nil || err != nil {
		t.Errorf("got %+v, %v", h, err)
	}
	if h := r.Find(t.Context(), j.Request.Key()); h != nil {
		t.Errorf("found %+v", h)
	}
	r.Stored(j)
	r.Ended(ended(j, "x"), nil)
	r.Abandon(t.Context(), j.Request.Key(), j.ID)
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := r.Run(ctx); err != nil {
		t.Error(err)
	}
	r.Close()
}

// With claims disabled, other nodes do not learn of a key.
func TestResultsWithoutClaims(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	c := config(s.URL(), "a")
	c.Claims = false
	a := start(t, c)
	j := a.job("u", "k")
	a.mustClaim(j)
	a.Stored(j)
	a.Ended(ended(j, "done"), nil)
	waitForValue(t, s, resultKey(j), map[string]any{"body": "done"})
	if keys, _ := s.Do("KEYS", "*").AsStrSlice(); len(keys) != 1 {
		t.Errorf("keys %q", keys)
	}
}

func TestClaimOfAnotherInstanceWithTheSameTagIsRespected(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	instance := func(name string) *node {
		c := config(s.URL(), "host")
		c.Instance = name
		return start(t, c)
	}
	a, b, restarted := instance("a"), instance("b"), instance("a")
	first, mark := a.job("u", "k"), a.job("u", "mark")
	a.mustClaim(first)
	b.number = 100
	second := b.job("u", "k")
	if h, err := b.Claim(t.Context(), second.Request.Key(), second.ID, 0); err == nil {
		t.Errorf("the second claim returned %+v and no error", h)
	}
	b.Stored(second) // as after a claim that timed out
	b.Stored(mark)
	waitForValue(t, s, entryKey(mark), map[string]any{"job_id": mark.ID.String()})
	waitForValue(t, s, entryKey(first), map[string]any{"claim": first.ID.String()})
	restarted.mustClaim(first)
}
