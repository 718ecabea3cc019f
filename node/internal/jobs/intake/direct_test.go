package intake_test

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// directRunner records the direct attempts that started.
type directRunner []job.ID

func (tr *directRunner) Run(_ context.Context, t *queue.Turn) queue.Verdict {
	*tr = append(*tr, t.Entry.ID)
	return queue.Waits
}

// turning runs the queue until the test ends or stop is called. Queued jobs finish immediately.
func (r *fixture) turning() (stop func()) {
	ctx, cancel := context.WithCancel(r.t.Context())
	done := make(chan error)
	go func() { done <- r.calls.Run(ctx) }()
	r.t.Cleanup(func() {
		cancel()
		r.ok(<-done)
	})
	synctest.Wait()
	return func() {
		cancel()
		synctest.Wait()
	}
}

// A direct job is stored, reported to the Stored callback and then started, in that order.
func TestDirectJobBypassesQueue(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		r.turning()
		r.budget = 1
		var begun directRunner
		var stored []job.ID
		s := intake.Submission{Request: request("u", "k"), Direct: &begun, Stored: func(j *job.Job) {
			r.get(j.ID)
			if len(begun) > 0 {
				t.Error("the dispatch began first")
			}
			stored = append(stored, j.ID)
		}}
		got, err := r.intake.Submit(t.Context(), s)
		r.ok(err)
		synctest.Wait()
		if !got.Direct || got.Load != (intake.Load{}) || len(stored) != 1 || len(begun) != 1 || begun[0] != got.ID || !r.get(got.ID).Job.Direct {
			t.Errorf("%+v, notified of %v, started %v", got, stored, begun)
		}
		if again, err := r.intake.Submit(t.Context(), s); err != nil || !again.Duplicate || len(stored) != 1 {
			t.Errorf("the second time: %+v, %v", again, err)
		}
		// The first job is queued now, so the next one must queue behind it.
		s.Request = request("u", "other")
		if _, err := r.intake.Submit(t.Context(), s); !fault.Is(err, fault.Overloaded) {
			t.Errorf("behind another job: %v", err)
		}
		s.DirectOnly = true
		if _, err := r.intake.Submit(t.Context(), s); !errors.Is(err, intake.ErrNotDirect) {
			t.Errorf("alone: %v", err)
		}
		if n := r.calls.Stats(); n.Backlog != 1 || n.InFlight != 0 {
			t.Errorf("left %+v", n)
		}
	})
}

// Direct attempts are capped at the backlog limit, because failed ones join the queue. A user whose jobs are rejected gets no
// direct attempts either.
func TestDirectAttemptsPassAdmission(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		r.turning()
		r.budget, r.userRejections = 2, map[string]error{"owing": fault.New(fault.Overloaded, "too many deliveries")}
		ends := make(chan queue.Verdict)
		defer close(ends)
		submit := func(user, key string, only bool) (intake.Receipt, error) {
			return r.intake.Submit(t.Context(), intake.Submission{Request: request(user, key), Direct: blockingRunner(ends), DirectOnly: only})
		}
		if got, err := submit("owing", "k", false); !fault.Is(err, fault.Overloaded) {
			t.Errorf("one who owes: %+v, %v", got, err)
		}
		for _, key := range []string{"a", "b"} {
			if got, err := submit("u", key, false); err != nil || !got.Direct {
				t.Errorf("%s: %+v, %v", key, got, err)
			}
		}
		if got, err := submit("u", "c", false); !fault.Is(err, fault.Overloaded) {
			t.Errorf("beyond the budget: %+v, %v", got, err)
		}
		if got, err := submit("u", "c", true); !errors.Is(err, intake.ErrNotDirect) {
			t.Errorf("beyond the budget, alone: %+v, %v", got, err)
		}
		if n := r.calls.Stats(); n.Backlog != 2 || n.InFlight != 2 {
			t.Errorf("%+v", n)
		}
		ends <- queue.Ended
		synctest.Wait()
		if got, err := submit("u", "c", true); err != nil || !got.Direct {
			t.Errorf("when one has ended: %+v, %v", got, err)
		}
	})
}

// blockingRunner blocks each job until the test sends its outcome.
type blockingRunner chan queue.Verdict

func (h blockingRunner) Run(_ context.Context, t *queue.Turn) queue.Verdict {
	defer t.Release(pace.Signal{})
	return <-h
}

// A reserved direct attempt is released if the key turns out to be taken or the job cannot be stored.
func TestUnusedDirectReservationIsReleased(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		r.intake.Store = hookedStore{Store: r.Store, insert: func(context.Context) error { return errors.New("disk on fire") }}
		r.turning()
		var begun directRunner
		if _, err := r.intake.Submit(t.Context(), intake.Submission{Request: request("u", "k"), Direct: &begun}); !fault.Is(err, fault.Unavailable) {
			t.Errorf("got %v", err)
		}
		synctest.Wait()
		if n := r.calls.Stats(); n != (queue.Stats{}) || len(begun) != 0 || r.bytes != 0 {
			t.Errorf("left %+v, started %v, %d bytes", n, begun, r.bytes)
		}
	})
}

// If the node stops while a job is being stored, the direct attempt does not start and the job waits for the next process. A
// DirectOnly job is rejected instead, and its key is released in the shared idempotency store.
func TestDirectAttemptDoesNotStartDuringShutdown(t *testing.T) {
	for _, only := range []bool{false, true} {
		bubble(t, func(t *testing.T) {
			others := &fakeSharedStore{}
			r := newFixture(t, others.in)
			stop := r.turning()
			r.intake.Store = hookedStore{Store: r.Store, insert: func(context.Context) error { stop(); return nil }}
			var begun directRunner
			got, err := r.intake.Submit(t.Context(), intake.Submission{Request: request("u", "k"), Direct: &begun, DirectOnly: only})
			if got.Direct || len(begun) != 0 || errors.Is(err, intake.ErrNotDirect) != only || !only && err != nil {
				t.Errorf("%+v, %v, started %v", got, err, begun)
			}
			if only {
				others.expectCalls(t, "claim k", "abandon k")
			} else {
				others.expectCalls(t, "claim k", "stored k")
			}
		})
	}
}

// A job that may still be discarded is not returned as a duplicate.
func TestTentativeJobIsNotReturnedAsDuplicate(t *testing.T) {
	bubble(t, func(t *testing.T) {
		r := newFixture(t)
		r.turning()
		var begun directRunner
		got, err := r.intake.Submit(t.Context(), intake.Submission{Request: request("u", "k"), Direct: &begun, DirectOnly: true})
		r.ok(err)
		_, err = r.submit(request("u", "k"))
		if f := r.fails(err, fault.Unavailable); f.RetryAfter != time.Second {
			t.Errorf("Retry-After is %v", f.RetryAfter)
		}
		if s := r.get(got.ID); !s.Job.DirectOnly || !s.Job.Direct {
			t.Errorf("%+v", s.Job)
		}
	})
}
