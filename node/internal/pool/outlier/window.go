package outlier

import (
	"maps"
	"math"
	"slices"
	"time"
)

const (
	// A window holds maxSamples samples. One user has at most maxPerUser, so that a crawler does not speak for everyone.
	maxSamples, maxPerUser = 64, 12
	// A duration is far worse than another if it is slowFactor times as long, and longer by minGap. The factor is below ten, because the
	// median of a few samples is imprecise.
	slowFactor, minGap = 6, 50 * time.Millisecond
	// minChiSquare is the significance that a comparison needs. Equal backends reach it less than once in a thousand times.
	minChiSquare = 11
)

// Failed is the duration of a request that got a server error. It lets one rule judge both errors and delays.
const Failed = time.Duration(math.MaxInt64)

// Sample is one request to a backend.
type Sample struct {
	User       uint64 // a hash
	Kind, Page uint32
	Parent     uint32        // the kind from which Kind has split, or 0
	Took       time.Duration // until the response began, or Failed
	Ended      time.Time
}

// window is the latest samples of a backend, oldest first.
type window []Sample

func (w *window) add(s Sample) {
	own, oldest := 0, 0
	for i := range slices.Backward(*w) {
		if (*w)[i].User == s.User {
			own, oldest = own+1, i
		}
	}
	if own >= maxPerUser {
		*w = slices.Delete(*w, oldest, oldest+1)
	} else if len(*w) >= maxSamples {
		*w = slices.Delete(*w, 0, 1)
	}
	*w = append(*w, s)
}

// since returns the samples that have ended after a time, but at least the latest few.
func (w window) since(t time.Time, few int) window {
	for len(w) > few && !w[0].Ended.After(t) {
		w = w[1:]
	}
	return w
}

// byKind holds a duration for each kind of request.
type byKind map[uint32]time.Duration

func (w window) medians() byKind {
	all := make(map[uint32][]time.Duration)
	for _, s := range w {
		all[s.Kind] = append(all[s.Kind], s.Took)
	}
	medians := make(byKind, len(all))
	for kind, times := range all {
		slices.Sort(times)
		medians[kind] = times[len(times)/2]
	}
	return medians
}

// farWorse returns the kinds that are far worse than in a reference, each with the duration from which a request counts as bad.
// The reference's round trip counts in the gap, but not in the factor.
func (medians byKind) farWorse(reference byKind, roundTrip time.Duration) byKind {
	limits := make(byKind)
	for kind, took := range medians {
		switch other, known := reference[kind]; {
		case !known, took/slowFactor < other-roundTrip, took-other < minGap:
		case took == Failed:
			limits[kind] = Failed
		default:
			limits[kind] = other + (took-other)/4
		}
	}
	return limits
}

// harm returns what most users suffer under the limits. One bad page among others is no harm.
func (w window) harm(limits byKind) State {
	users, pages := make(map[uint64]bool), make(map[uint32]bool)
	badUsers, badPages := make(map[uint64]bool), make(map[uint32]bool)
	failing := 0
	for _, s := range w {
		users[s.User], pages[s.Page] = true, true
		if limit, found := limits[s.Kind]; found && s.Took >= limit {
			badUsers[s.User], badPages[s.Page] = true, true
			if s.Took == Failed {
				failing++
			} else {
				failing--
			}
		}
	}
	switch {
	case 2*len(badUsers) <= len(users), len(badPages) < min(2, len(pages)):
		return Healthy
	case failing < 0:
		return Slow
	}
	return Failing
}

// count returns the numbers of bad and good samples among the kinds that have a limit.
func (w window) count(limits byKind) (bad, good int) {
	for _, s := range w {
		switch limit, found := limits[s.Kind]; {
		case !found:
		case s.Took >= limit:
			bad++
		default:
			good++
		}
	}
	return bad, good
}

// compare returns the harm that a peer would spare w's users, unless chance can explain the difference.
func (w window) compare(peer window, roundTrip time.Duration) State {
	if len(w) > 0 { // a lone user may cause the errors, so only that user's requests are comparable
		if byOther := func(s Sample) bool { return s.User != w[0].User }; !slices.ContainsFunc(w, byOther) {
			peer = slices.DeleteFunc(slices.Clone(peer), byOther)
		}
	}
	own, others := w.medians(), peer.medians()
	limits := own.farWorse(others, roundTrip)
	harm := w.harm(limits)
	maps.Copy(limits, others.farWorse(own, 0)) // a test of only the kinds that the peer has won would be biased
	bad, good := w.count(limits)
	peerBad, peerGood := peer.count(limits)
	lead := bad*peerGood - good*peerBad
	margins := (bad + good) * (peerBad + peerGood) * (bad + peerBad) * (good + peerGood)
	significant := lead > 0 && (bad+good+peerBad+peerGood)*lead*lead >= minChiSquare*margins
	if peerWorks := peerGood >= max(minSamples, 7*peerBad); !significant || !peerWorks {
		return Healthy
	}
	return harm
}
