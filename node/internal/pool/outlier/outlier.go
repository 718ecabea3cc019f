// Package outlier finds a backend that responds, but serves most users far worse than another backend would. It has three steps:
//
//  1. A backend becomes suspect if its recent requests fail, or take far longer than usual or than at a peer.
//  2. The requests after that moment are compared with those of its peers, kind by kind. Older ones would blame it for a fault that
//     all have. A standby has no requests, so a few of the suspect's are diverted to it.
//  3. A backend that loses is ejected, and gets only trials until several in a row are good.
//
// The package has no clock, goroutine or lock.
//
// # Rules
//
// A comparison needs about 20 requests. One broken page, one crawler's errors and a slowdown of all backends mark no
// backend.
//
// A backend is failing if it gives most users a 5xx other than 503 where a peer succeeds. It then gets only trials, as
// long as another backend is up. A trial is one visitor's request, and a bad one delays the next by 3 s. Eight good
// ones in a row bring the traffic back, or up to 32 after relapses.
//
// A backend is slow if it takes over six times as long as a peer, and at least 50 ms longer. It keeps half of its
// share, plus the requests for which the others have no room, because the quick one may be the broken one, as when it
// serves a welcome page for every URL. If its responses take over 2 s, it gets only trials.
//
// A standby gets 10 to 25 requests for a comparison, and takes over if it does better. If it was no faster then, and
// recovers later while the usual backends stay slow, nothing notices that, and the traffic stays where it is.
package outlier

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"time"
)

const (
	reviewInterval = 500 * time.Millisecond
	// The recent samples are those of recentTime, but at least minSamples.
	recentTime, minSamples = 3 * time.Second, 4
	// maxUsual caps what a kind's usual duration may be without a comparison, because a backend may be slow from its start.
	maxUsual = 150 * time.Millisecond
	maxKinds = 1024

	// A comparison lasts from minComparison, which ignores a brief stall, until maxComparison. An unclear one waits for enoughSamples.
	minComparison, maxComparison = 3 * time.Second, 10 * time.Second
	enoughSamples                = 24
	// divertAfter is the time until the first request is diverted. sampleInterval is the least time between two of those, or two trials.
	divertAfter, sampleInterval = time.Second, 250 * time.Millisecond

	// After a bad trial, the next waits for trialPause and for trialSpacing other requests.
	trialPause, trialSpacing = 3 * time.Second, 8
	// The number of good trials that end an ejection doubles with each relapse.
	minTrials, maxTrials = 8, 32
	// memory is how long a suspicion or an ejection lasts without new evidence.
	memory = time.Minute
)

// State is the verdict on a backend.
type State uint8

// The states of a backend. Slow and Failing are ejections.
const (
	Healthy State = iota
	Suspect
	Slow
	Failing
)

// Ejected reports whether the backend should get only trials.
func (s State) Ejected() bool { return s >= Slow }

// Site is what the backends of one route share. The zero value is ready for use.
type Site struct {
	usual    byKind
	requests int
	random   rand.PCG
	heads    bool // chance picks the diverted requests, because a client's requests may follow a pattern

	alertUntil time.Time
}

// Backend is the evidence about one backend. The zero value is healthy.
type Backend struct {
	// RoundTrip is the part of each duration that is due to distance, if that is known.
	RoundTrip time.Duration

	samples  window
	reviewed time.Time
	atPeers  byKind // the best medians of the peers at that time

	state        State
	since, until time.Time
	limits       byKind // of the kinds that are bad at present

	// The next diversion or trial waits for this time and this value of Site.requests.
	nextAt      time.Time
	nextRequest int

	goodTrials, neededTrials int
}

// State returns the current verdict.
func (b *Backend) State(now time.Time) State {
	if b.state == Healthy || !now.Before(b.until) {
		return Healthy
	}
	return b.state
}

// Calm reports whether all backends have been healthy for a while.
func (s *Site) Calm(now time.Time) bool { return !now.Before(s.alertUntil) }

// Record adds a sample. peers returns the backends that could take b's requests, and is called only about twice a second.
func (s *Site) Record(b *Backend, sample Sample, peers func() []*Backend) {
	now := sample.Ended
	s.requests++
	s.heads = s.random.Uint64()&1 == 0
	b.samples.add(sample)
	b.state = b.State(now)
	switch {
	case b.state.Ejected():
		s.judgeTrial(b, sample, peers)
	case now.Sub(b.reviewed) >= reviewInterval && len(b.samples) >= minSamples:
		b.reviewed = now
		s.review(b, peers(), now)
	}
}

func (s *Site) prolong(b *Backend, now time.Time) {
	b.until = now.Add(memory)
	s.alertUntil = b.until
}

func (s *Site) review(b *Backend, peers []*Backend, now time.Time) {
	recent := b.samples.since(now.Add(-recentTime), minSamples)
	s.inherit(recent)
	medians := recent.medians()
	b.atPeers = bestOf(peers, now.Add(-memory))
	b.limits = medians.farWorse(s.expect(medians, b.atPeers), 0)
	if len(b.limits) == 0 || len(peers) == 0 || recent.harm(b.limits) == Healthy {
		b.limits = nil
	}
	switch {
	case b.state == Suspect && now.Sub(b.since) >= minComparison:
		s.judgeSuspect(b, peers, now)
	case b.state == Healthy && b.limits != nil:
		if now.After(b.until) {
			b.neededTrials = 0
		}
		b.state, b.since, b.nextAt = Suspect, now, now.Add(divertAfter)
		s.prolong(b, now)
	}
}

// inherit gives a new kind the usual duration of its parent, because a slowdown can itself split a kind.
func (s *Site) inherit(samples window) {
	if s.usual == nil || len(s.usual) > maxKinds {
		s.usual = make(byKind)
	}
	for _, sample := range samples {
		s.usual[sample.Kind] = cmp.Or(s.usual[sample.Kind], s.usual[sample.Parent])
	}
}

// expect returns how long a backend's kinds should take, and learns their usual durations from it.
func (s *Site) expect(medians, atPeers byKind) byKind {
	const fall, rise = 6, 32 // the first durations may be those of a cold start
	expected := make(byKind, len(medians))
	for kind, took := range medians {
		usual := cmp.Or(s.usual[kind], min(took, maxUsual))
		if took < usual {
			usual -= (usual - took) / fall
		} else if took/slowFactor < usual {
			usual += (min(took, max(usual, maxUsual)) - usual) / rise
		}
		s.usual[kind], expected[kind] = usual, min(usual, cmp.Or(atPeers[kind], usual))
	}
	return expected
}

// bestOf returns the least median of each kind that works at one of the backends.
func bestOf(backends []*Backend, since time.Time) byKind {
	best := make(byKind)
	for _, b := range backends {
		for kind, took := range b.samples.since(since, 0).medians() {
			if took < cmp.Or(best[kind], Failed) {
				best[kind] = took
			}
		}
	}
	return best
}

func (s *Site) judgeSuspect(b *Backend, peers []*Backend, now time.Time) {
	own := b.samples.since(b.since, 0)
	var others window
	for _, peer := range peers {
		fresh := peer.samples.since(b.since, 0)
		others = append(others, fresh...)
		harm := own.compare(fresh, peer.RoundTrip)
		if harm != Healthy && b.limits != nil {
			b.state, b.neededTrials = harm, min(max(2*b.neededTrials, minTrials), maxTrials)
			s.pauseTrials(b, now)
			return
		}
	}
	bad, good := others.count(b.limits)
	shared := bad >= 2*minSamples && bad > good
	if shared { // further diversions would show nothing new
		b.nextAt = b.until
	}
	settled := shared || b.limits == nil || len(others) >= enoughSamples
	if !settled || now.Sub(b.since) < maxComparison || len(own) < maxPerUser {
		return
	}
	b.state = Healthy
	if b.limits != nil { // the site is as slow as it should be
		maps.Copy(s.usual, bestOf([]*Backend{b}, b.since))
		maps.Copy(s.usual, bestOf(peers, b.since))
	}
}

func (s *Site) pauseTrials(b *Backend, now time.Time) {
	b.goodTrials, b.nextAt, b.nextRequest = 0, now.Add(trialPause), s.requests+trialSpacing
	s.prolong(b, now)
}

// judgeTrial counts a request to an ejected backend. It is also good if the peers have become as slow.
func (s *Site) judgeTrial(b *Backend, trial Sample, peers func() []*Backend) {
	limit, found := b.limits[trial.Kind]
	if !found {
		return
	}
	now := trial.Ended
	if trial.Took >= limit {
		if now.Sub(b.reviewed) >= reviewInterval {
			b.reviewed, b.atPeers = now, bestOf(peers(), now.Add(-memory))
		}
		switch other, works := b.atPeers[trial.Kind]; {
		case !works: // the trial shows nothing
			return
		case other < trial.Took/2:
			s.pauseTrials(b, now)
			return
		}
	}
	if b.goodTrials++; b.goodTrials >= b.neededTrials {
		b.state, b.samples = Healthy, b.samples.since(now, minTrials)
	}
}

// Wants reports whether a request should be diverted from a suspect, or be the trial of an ejected backend. A request that cannot be
// repeated is a trial only if no other has come for a while. The caller must call Sent if it follows the advice.
func (s *Site) Wants(b *Backend, kind uint32, repeatable bool, now time.Time) bool {
	state := b.State(now)
	if _, bad := b.limits[kind]; state == Healthy || !bad || now.Before(b.nextAt) {
		return false
	}
	if state == Suspect {
		return s.heads
	}
	return s.requests >= b.nextRequest && (repeatable || b.goodTrials > 0 || now.Sub(b.nextAt) >= trialPause)
}

// Sent records a diversion or a trial.
func (b *Backend) Sent(now time.Time) { b.nextAt = now.Add(sampleInterval) }
