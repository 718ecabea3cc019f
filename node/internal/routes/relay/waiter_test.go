package relay_test

import (
	"io"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestEveryWaiterOfAJobGetsItsResponse(t *testing.T) {
	run(t, func(f *fixture) {
		j := f.keyed()
		early, other := f.join(j), f.join(f.keyed())
		f.begin(j)
		late := f.join(j)
		f.expectState(late, relay.State{InFlight: true})
		f.End(j.ID, completed([]byte("ok")))
		for _, w := range []*relay.Waiter{early, late} {
			<-w.Changed()
			f.expectBody(w, []byte("ok"))
		}
		f.expectState(other, relay.State{})
	})
}

func TestWaiterGetsNoResponseThatIsRetried(t *testing.T) {
	run(t, func(f *fixture) {
		j := f.attached()
		w := f.join(j)
		f.begin(j)
		f.End(j.ID, retried())
		f.expectState(w, relay.State{Ended: 1})
		f.complete(j, []byte("ok"))
		f.expectBody(w, []byte("ok"))
	})
}

func TestWaiterGetsNoTruncatedResponse(t *testing.T) {
	run(t, func(f *fixture) {
		j, answer := f.attached(), completed([]byte("the start"))
		w := f.join(j)
		f.begin(j)
		answer.Truncated = true
		f.End(j.ID, answer)
		f.expectState(w, relay.State{Ended: 1})
	})
}

func TestStreamThatBreaksOffEndsWithAnError(t *testing.T) {
	run(t, func(f *fixture) {
		j := f.attached()
		w := f.join(j)
		f.write(f.stream(j), []byte("the start"))
		f.End(j.ID, brokenOff())
		if got, err := f.read(w); string(got) != "the start" || err == nil {
			f.t.Fatalf("read %q, %v; want the start and an error", got, err)
		}
	})
}

func TestAttachedJobIsNotSentAfterItsClientHasLeft(t *testing.T) {
	run(t, func(f *fixture) {
		attached, keyed := f.attached(), f.keyed()
		f.join(attached).Leave()
		f.join(keyed).Leave()
		f.expectRefused(attached, job.ReasonCancelled)
		f.begin(keyed)
	})
}

type recorder struct{ calls []string }

func (r *recorder) Began()                           { r.calls = append(r.calls, "began") }
func (r *recorder) Committed(sink.State, *sink.Head) { r.calls = append(r.calls, "committed") }
func (r *recorder) Ended(worker.Answer)              { r.calls = append(r.calls, "ended") }

func TestObserverFollowsOnlyTheAttemptDuringWhichItsWaiterLeft(t *testing.T) {
	run(t, func(f *fixture) {
		j, seen := f.keyed(), new(recorder)
		w := f.NewWaiter(seen)
		w.Join(j.ID)
		f.stream(j)
		w.Leave()
		f.End(j.ID, brokenOff())
		f.complete(j, nil)
		if want := []string{"began", "committed", "ended"}; !slices.Equal(seen.calls, want) {
			f.t.Fatalf("observed %v, want %v", seen.calls, want)
		}
	})
}

type socket struct {
	io.ReadWriter
	closed int
}

func (s *socket) Close() error {
	s.closed++
	return nil
}

func TestSocketIsClosedOnceWheneverItsClientLeaves(t *testing.T) {
	for _, leavesFirst := range []bool{false, true} {
		run(t, func(f *fixture) {
			j, answer, s := f.attached(), completed(nil), new(socket)
			w := f.join(j)
			f.begin(j)
			if leavesFirst {
				w.Leave()
			}
			answer.Socket = s
			f.End(j.ID, answer)
			synctest.Wait()
			if closed := s.closed > 0; closed != leavesFirst {
				f.t.Fatalf("closed is %v after the attempt, want %v", closed, leavesFirst)
			}
			w.Leave()
			w.Leave()
			synctest.Wait()
			if s.closed != 1 {
				f.t.Fatalf("the socket was closed %d times", s.closed)
			}
		})
	}
}

func TestNoAttemptBeginsWhileARejectedJobIsDiscarded(t *testing.T) {
	run(t, func(f *fixture) {
		j, discarded := f.keyed(), false
		w := f.join(j)
		rejected := w.Reject(w.State(), func() {
			discarded = true
			f.expectRefused(j, job.ReasonNotExecuted)
		})
		if !rejected || !discarded {
			f.t.Fatalf("rejected %v, discarded %v; want both", rejected, discarded)
		}
		f.begin(j) // a job that could not be discarded still runs
	})
}

func TestRejectionKeepsAJobThatAnotherClientWaitsFor(t *testing.T) {
	run(t, func(f *fixture) {
		j := f.keyed()
		first, second := f.join(j), f.join(j)
		if !first.Reject(first.State(), func() { f.t.Error("the job was discarded") }) {
			f.t.Fatal("the client was not rejected")
		}
		f.complete(j, []byte("ok"))
		f.expectBody(second, []byte("ok"))
		f.expectState(first, relay.State{})
	})
}

func TestRejectionYieldsToAnAttempt(t *testing.T) {
	run(t, func(f *fixture) {
		j := f.keyed()
		w := f.join(j)
		before, discard := w.State(), func() { f.t.Error("the job was discarded") }
		f.begin(j)
		if w.Reject(w.State(), discard) {
			f.t.Fatal("rejected during an attempt")
		}
		f.End(j.ID, completed([]byte("ok")))
		if w.Reject(before, discard) {
			f.t.Fatal("rejected although an attempt has ended since")
		}
		f.expectBody(w, []byte("ok"))
	})
}

func TestParkedWaiterKeepsItsJobForALaterClient(t *testing.T) {
	run(t, func(f *fixture) {
		j, body := f.attached(), pattern(2*window)
		parked := f.NewWaiter(nil)
		defer parked.Leave()
		parked.Resumable = true
		parked.Join(j.ID)
		parked.Park(func(bool) {})
		f.complete(j, body)
		f.expectState(parked, relay.State{Ended: 1})
		f.expectBody(f.join(j), body)
	})
}

func TestUnattendedCountsFromTheLastClient(t *testing.T) {
	run(t, func(f *fixture) {
		j := f.attached()
		parked := f.join(j)
		expectAfter := func(wait, want time.Duration) {
			f.t.Helper()
			time.Sleep(wait)
			if got := parked.Unattended(); got != want {
				f.t.Fatalf("unattended for %v, want %v", got, want)
			}
		}
		parked.Park(func(bool) {})
		expectAfter(5*time.Second, 5*time.Second)
		resumed := f.join(j)
		expectAfter(time.Minute, 0)
		resumed.Leave()
		expectAfter(2*time.Second, 2*time.Second)
	})
}
