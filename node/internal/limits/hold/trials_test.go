package hold

import (
	"slices"
	"testing"
	"time"
)

func TestTrialsSlowToFifteenSeconds(t *testing.T) {
	for f, jobs := range map[Failure]int{Unconnected: 1, NoServer: 50, Ran: 100} {
		s := newScene(t)
		s.hold(s.failAll(jobs, f)...)
		s.want(s.trials(8*time.Second, f) < 3*time.Second, "a short gap at first")
		s.want(near(s.trials(3*time.Minute, f), maxGap), "15 s later")
		s.succeed(1)
		sent, waited := s.next()
		s.want(len(sent) == jobs && waited == 0 && slices.IsSortedFunc(sent, func(a, b Work) int { return int(a.Order) - int(b.Order) }),
			"that a success releases all work in its order")
	}
}

func TestTrialsThatUseARetryAreSpreadOverTheHold(t *testing.T) {
	s := newScene(t)
	began, jobs := s.now, s.failAll(3, GaveUp)
	s.hold(jobs...)
	var gaps []time.Duration
	for range 12 {
		sent, gap := s.next()
		w := sent[0]
		s.want(len(sent) == 1 && w.Order == uint64(len(gaps)%3), "that the jobs take turns")
		gaps = append(gaps, gap)
		s.fail(w, GaveUp)
		if w.Spare--; w.Spare >= 0 {
			s.hold(w)
		}
	}
	s.want(gaps[0] < 2*time.Second && near(slices.Max(gaps), maxRationedGap), "gaps from a second to five minutes")
	s.want(s.now.Sub(began) > 20*time.Minute, "that the retries last")
}

func TestThrottledTrialsAreRationedOnlyIfTheyUseARetry(t *testing.T) {
	for _, inGrace := range []bool{true, false} {
		s := newScene(t)
		for _, w := range s.failAll(3, Rejected) {
			w.InGrace = inGrace
			s.hold(w)
		}
		s.want(near(s.trials(5*time.Minute, Rejected), maxGap) == inGrace, "15 s between free trials only")
	}
}

func TestLastAttemptsWait(t *testing.T) {
	s := newScene(t)
	s.failAll(10, Ran)
	s.hold(work(0).last(), work(1).last(), work(2))
	for range 5 {
		sent, _ := s.next()
		s.want(sent[0] == work(2), "the job that has retries")
		s.fail(work(2), Ran)
		s.hold(work(2))
		s.failing[work(2).ID].backoff = 0
	}
	s.Remove(work(2))
	sent, waited := s.next()
	s.want(len(sent) == 1 && near(waited, maxRationedGap), "one last attempt after some minutes")
	s.fail(sent[0], Ran)
	s.pass(time.Second)
	s.TryNow(s.now)
	_, waited = s.next()
	s.want(waited == 0, "a trial when an operator asks")
}

func TestLastAttemptWaitsOnlyIfItMayCount(t *testing.T) {
	s := newScene(t)
	s.fail(work(20), NoServer)
	s.succeed(1)
	s.failAll(3, NoServer)
	s.want(s.wait(work(0).last()) < 2*time.Second, "an early trial that is free")
	s.fail(work(0), NoServer)
	s.want(near(s.wait(work(20).last()), maxRationedGap), "a wait for a job whose failures are its own")

	s = newScene(t)
	s.failAll(10, Ran)
	s.want(!s.Admit(work(20).last(), s.now), "a wait for a job that has failed elsewhere")
}

func TestTrialsSpreadOverTheJobs(t *testing.T) {
	s := newScene(t)
	s.hold(s.failAll(50, Ran)...)
	s.trials(5*time.Minute, Ran)
	s.want(s.failures(work(0).ID) == 2, "one trial of the oldest job")
}

func TestUsersAndPathsTakeTurns(t *testing.T) {
	for _, other := range []Work{{ID: [16]byte{99}, User: 2, Path: 1, Order: 99, Spare: 3}, {ID: [16]byte{99}, Path: 2, Order: 99, Spare: 3}} {
		s := newScene(t)
		s.hold(s.failAll(50, Ran)...)
		s.trials(3*time.Second, Ran)
		s.fail(other, Ran)
		s.pass(time.Second)
		s.hold(other)
		sent, _ := s.next()
		s.want(sent[0] == other, "the other user or path")
	}
}

func TestTrialInFlight(t *testing.T) {
	s := newScene(t)
	s.hold(s.failAll(20, NoServer)...)
	s.trials(2*time.Minute, NoServer)
	s.next()
	sent, waited := s.next()
	s.want(len(sent) > 5 && near(waited, time.Second), "further work once a trial is slower than all failures")
	s.fail(sent[0], NoServer)
	s.want(!s.Admit(sent[1], s.now), "single trials again if that work fails")

	s = newScene(t)
	s.hold(s.failAll(20, Ran)...)
	s.End([16]byte{}, 1, time.Minute)
	s.next()
	sent, waited = s.next()
	s.want(len(sent) == 1 && near(waited, maxGap), "that a trial that hangs delays the next by 15 s")
}

func TestWorkStopsWaitingBeforeItsDeadline(t *testing.T) {
	s, w := newScene(t), work(0).last()
	w.Deadline = s.now.Add(time.Minute)
	s.failAll(10, Ran)
	s.want(near(s.wait(w), time.Minute-lastChance), "an attempt 20 s before")
	s.want(!s.fail(w, NoServer).Free, "that the attempt counts")
	other := work(1)
	other.Deadline = w.Deadline
	s.want(s.Admit(other, s.now), "that such jobs need no trial")
}
