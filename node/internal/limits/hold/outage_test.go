package hold

import (
	"testing"
	"time"
)

// scene drives an Outage as a queue does, on its own clock.
type scene struct {
	Outage[Work]
	*testing.T
	now time.Time
}

func newScene(t *testing.T) *scene {
	t.Helper()
	s := &scene{T: t, now: time.Unix(1e9, 0)}
	s.Known, s.Limit, s.BackoffMax = true, DefaultTime, 5*time.Minute
	return s
}

func work(n int) Work {
	return Work{ID: [16]byte{byte(n + 1)}, Path: 1, Order: uint64(n), Spare: 3, Tried: true}
}

func (w Work) at(path uint64) Work { w.Path = path; return w }

func (w Work) last() Work { w.Spare = 0; return w }

func (s *scene) pass(d time.Duration) { s.now = s.now.Add(d) }

func (s *scene) fail(w Work, f Failure) Verdict {
	s.pass(time.Millisecond)
	v := s.Fail(w, Attempt{Failure: f}, s.now, 0)
	s.End(w.ID, w.Path, 0)
	return v
}

// failAll fails the jobs from 0 to n-1, and returns them.
func (s *scene) failAll(n int, f Failure) (all []Work) {
	for i := range n {
		all = append(all, work(i))
		s.fail(work(i), f)
	}
	return all
}

func (s *scene) succeed(path uint64) {
	s.pass(time.Millisecond)
	s.Respond([16]byte{}, path, s.now, s.now)
}

func (s *scene) hold(all ...Work) {
	for _, w := range all {
		s.Add(w, w)
	}
}

// next waits for the held work that may be sent first.
func (s *scene) next() (sent []Work, waited time.Duration) {
	began := s.now
	for sent == nil {
		var again time.Time
		if sent, again = s.Next(s.now); sent == nil {
			s.now = again
		}
	}
	for _, w := range sent {
		if s.Remove(w); !s.Admit(w, s.now) {
			s.Fatalf("job %d is due, but not admitted", w.Order)
		}
	}
	return sent, s.now.Sub(began)
}

// wait returns how long work waits before it is sent.
func (s *scene) wait(w Work) time.Duration {
	if s.Admit(w, s.now) {
		return 0
	}
	s.hold(w)
	_, waited := s.next()
	return waited
}

// trials fails the held work for some time, and returns the last wait.
func (s *scene) trials(d time.Duration, f Failure) (gap time.Duration) {
	for end := s.now.Add(d); s.now.Before(end); {
		var sent []Work
		if sent, gap = s.next(); len(sent) != 1 {
			s.Fatalf("%d trials at once", len(sent))
		}
		s.fail(sent[0], f)
		s.hold(sent[0])
	}
	return gap
}

func (s *scene) want(ok bool, what string) {
	s.Helper()
	if !ok {
		s.Error("want " + what)
	}
}

func near(got, want time.Duration) bool { return (got - want).Abs() < 100*time.Millisecond }

func TestClassification(t *testing.T) {
	for want, statuses := range map[Failure][]int{NoServer: {502, 503, 521, 522, 523, 525, 526, 530}, GaveUp: {504, 524}, Ran: {500, 520}, Inconclusive: {200, 404, 429, 501}} {
		for _, status := range statuses {
			if got := OfStatus(status, 3*time.Second); got != want {
				t.Errorf("%d is failure %d, want %d", status, got, want)
			}
		}
	}
	if OfStatus(502, quick) != GaveUp || OfStatus(503, time.Minute) != NoServer {
		t.Error("only a slow 502 has probably run")
	}
}

func TestStreakThatMakesAnOutage(t *testing.T) {
	for f, jobs := range map[Failure]int{Unconnected: 1, BadHandshake: 1, NoServer: 3, Closed: 3, Rejected: 3, GaveUp: 3, Ran: 10} {
		s := newScene(t)
		s.failAll(jobs-1, f)
		s.failAll(jobs-1, f)
		s.want(!s.Holds(s.now), "no outage before enough different jobs have failed")
		v := s.fail(work(jobs), f)
		s.want(s.Holds(s.now) && v.Held.Until.Sub(s.now) > 59*time.Minute, "an outage")
		s.want(v.Free == (f < Rejected), "a free attempt only without a server")
		s.succeed(1)
		s.want(!s.Holds(s.now) && !s.Failing(), "that a response ends it")
	}
}

func TestUnknownHostIsNotAwaited(t *testing.T) {
	s := newScene(t)
	s.Known = false
	s.want(!s.fail(work(0), Unconnected).Free, "no hold")
	s.Named = true
	s.want(!s.fail(work(0), BadHandshake).Free, "no hold for a wrong scheme")
	s.want(s.fail(work(0), Unconnected).Free, "a hold for a named host")
}

func TestLoneJobKeepsItsBackoffForTenMinutes(t *testing.T) {
	s, free := newScene(t), 0
	began := s.now
	for s.fail(work(0), NoServer).Free {
		s.wait(work(0))
		free++
	}
	s.want(free == 10 && near(s.now.Sub(began), grace), "ten free attempts in ten minutes")
}

func TestOwnRetriesCapTheAttemptsThatConnect(t *testing.T) {
	s, w := newScene(t), work(0).last()
	w.Capped = true
	s.fail(work(0), NoServer)
	s.want(near(s.wait(w), maxRationedGap), "that the last attempt waits")
	s.want(!s.fail(w, NoServer).Free && s.fail(w, Unconnected).Free, "a free attempt only without a connection")
}

func TestSuccessMakesAFailureTheJobsOwn(t *testing.T) {
	s := newScene(t)
	s.fail(work(0), NoServer)
	s.fail(work(1).at(2), NoServer)
	s.succeed(1)
	s.want(s.fail(work(0), NoServer) == Verdict{ChargeFirst: true}, "that both attempts count")
	s.want(s.fail(work(1).at(2), NoServer).Free, "that another path's success does not count")
	s.want(!s.fail(work(1).at(2), Closed).Free, "that it does for a closed connection")

	s = newScene(t)
	drained := s.now
	s.fail(work(0), NoServer)
	s.Respond([16]byte{}, 1, drained, s.now)
	s.want(s.fail(work(0), NoServer).Free, "that a request from before the failure does not count")
}

func TestOwnFailuresAreNoOutage(t *testing.T) {
	s := newScene(t)
	for i := range 20 {
		s.fail(work(i), Ran)
		s.succeed(1)
	}
	s.failAll(20, Ran)
	s.want(!s.Holds(s.now), "no outage")
}

func TestSecondOutageHoldsTheWorkOfTheFirst(t *testing.T) {
	s := newScene(t)
	s.failAll(3, NoServer)
	s.pass(50 * time.Minute)
	s.succeed(1)
	s.want(!s.fail(work(0), NoServer).Free, "that each recovery costs a retry")
	s.failAll(3, NoServer)
	s.want(s.Holds(s.now), "an outage")
	s.pass(10 * time.Minute)
	s.want(!s.fail(work(0), NoServer).Free, "that no job waits for more than the hold")
}

func TestPathStaysDownBesideOthersAndExpires(t *testing.T) {
	s := newScene(t)
	s.hold(s.failAll(3, NoServer)...)
	s.want(!s.IsDown(2, s.now), "that a path that has not failed may work")
	s.succeed(2)
	s.trials(30*time.Minute, NoServer)
	s.succeed(2)
	s.Next(s.now)
	s.want(!s.Holds(s.now) && s.IsDown(1, s.now) && s.Period(s.now).Partial > 0, "that only the path is down")
	s.want(s.fail(work(0), NoServer).Expected && !s.fail(work(0), Ran).Expected, "that only a failure without a server is expected")
	s.pass(30 * time.Minute)
	for i := range 10 {
		s.want(!s.fail(work(10+i), NoServer).Free && !s.Holds(s.now), "no further hold")
	}
	for i := range 3 {
		s.fail(work(30+i).at(3), NoServer)
	}
	s.want(s.Holds(s.now) && !s.fail(work(40), NoServer).Free, "no further hold in the outage of another path")
}

func TestErrorResponseCountsOnlyForWorkThatHasMetTheOutage(t *testing.T) {
	s := newScene(t)
	s.failAll(10, Ran)
	s.want(s.ErrorEndsOutage(work(0).ID) && !s.ErrorEndsOutage(work(20).ID), "only the job that has failed")
	s.fail(work(1), Unconnected)
	s.want(s.ErrorEndsOutage(work(20).ID), "any job after a failure to connect")
}

func TestHostsRecoveryEndsTheBackoffAtAllPaths(t *testing.T) {
	s := newScene(t)
	for i := range 3 {
		w := work(i).at(uint64(10 + i))
		s.fail(w, NoServer)
		s.hold(w)
	}
	s.trials(3*time.Minute, NoServer)
	s.succeed(1)
	sent, waited := s.next()
	s.want(len(sent) == 3 && waited == 0, "all work at once")
}

func TestWorkThatHasNotFailedPasses(t *testing.T) {
	untried := Work{ID: [16]byte{99}, Path: 1, Spare: 4}
	for f, passesMany := range map[Failure]bool{Unconnected: false, NoServer: true, Ran: true} {
		s := newScene(t)
		s.failAll(9, f)
		s.want(s.Admit(untried, s.now), "that it passes a few failures")
		s.failAll(10, f)
		s.want(s.Admit(untried, s.now) == passesMany, "that it waits only for a host that refuses many connections")
	}
}

func TestBackoffEndsEarly(t *testing.T) {
	for name, end := range map[string]func(*scene){
		"for an operator":      func(s *scene) { s.TryNow(s.now) },
		"without a connection": func(s *scene) { s.fail(work(1), Unconnected) },
		"for Retry-After":      func(s *scene) { s.failAll(3, Rejected); s.fail(work(0), Rejected) },
	} {
		s := newScene(t)
		for range 9 {
			s.fail(work(0), NoServer)
		}
		end(s)
		w := work(0)
		w.InGrace = true
		s.want(s.wait(w) < time.Second, "no backoff "+name)
	}
}

func TestRecalledOutageKeepsItsStart(t *testing.T) {
	for _, f := range []Failure{Unconnected, Ran} {
		s := newScene(t)
		since := s.now.Add(-50 * time.Minute)
		s.Recall(work(0), Attempt{Failure: f}, since, s.now)
		s.want(s.Period(s.now).Since.Equal(since), "the old start")
		s.succeed(1)
		s.Recall(work(1), Attempt{Failure: f}, since, s.now)
		s.want(s.Admit(work(1).last(), s.now), "that an outage that has ended is not recalled")
	}
}

func TestRecalledLoneJobKeepsItsTenMinutes(t *testing.T) {
	s := newScene(t)
	since := s.now.Add(-time.Minute)
	s.Recall(work(0), Attempt{Failure: NoServer}, since, s.now)
	s.want(s.fail(work(0), NoServer).Held.Until.Equal(since.Add(grace)) && !s.Holds(s.now), "no outage")
}

func TestOldFailuresAreForgotten(t *testing.T) {
	s := newScene(t)
	s.failAll(3, NoServer)
	s.pass(2 * time.Hour)
	s.Wake(func() time.Time { return s.now })
	s.want(s.fail(work(5), Unconnected).Free, "a new hold for work after a quiet time")

	s = newScene(t)
	s.failAll(3, NoServer)
	s.pass(2 * time.Hour)
	s.fail(work(5).at(2), NoServer)
	s.want(len(s.paths) == 1 && len(s.failing) == 1, "no state of old paths and jobs")
}
