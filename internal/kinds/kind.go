package kinds

import (
	"cmp"
	"slices"
	"time"
)

const (
	// maxRecent is the number of samples from which a kind is split, and costSamples the number that its cost averages.
	maxRecent, costSamples = 48, 16
	// A kind's usual duration is that of minQuiet to maxQuiet requests.
	minQuiet, maxQuiet = 4, 8
)

// Measurement is the duration of a successful request.
type Measurement struct {
	Took time.Duration
	// Company is the number of other requests that its backend had when it was sent.
	Company int
	// Waited means that it has probably waited in the backend. It then raises neither the cost nor the usual duration, but may still
	// show that its URL is of another kind.
	Waited bool
	// Rebase means that the kind has become slower by itself, so its earlier durations are no longer usual.
	Rebase bool
}

// Kind is the requests that are expected to cost the same.
type Kind struct {
	ID uint32
	history

	operation string // the Operation.Name of all its requests, or ""

	parent   *Kind
	word     uint16 // which the URLs of parent need to be of this kind
	children []*Kind
	usedAt   uint64 // Table.learned at the latest sample
}

type history struct {
	recent  []sample // a ring
	next    int      // the index of the oldest, once the ring is full
	outlier bool     // the latest was far from the cost
	cost    time.Duration

	quiet          []sample // those with the least company, in that order
	usual, longest time.Duration
	faster         int // samples in a row that took less than half of usual
}

type sample struct {
	words   words
	company int
	waited  bool
	took    time.Duration
	log     float64 // logOf(took)
}

// ParentID returns the ID of the kind from which k has split, or 0. It never changes.
func (k *Kind) ParentID() uint32 {
	if k.parent == nil {
		return 0
	}
	return k.parent.ID
}

// Cost returns the mean of the recent durations, or 0 if there are none.
func (k *Kind) Cost() time.Duration { return k.cost }

// Least returns the shortest duration that the kind remembers, or 0 without a sample. Waits in the backend raise it far less than Cost.
func (k *Kind) Least() time.Duration {
	least := k.cost
	for _, samples := range [][]sample{k.recent, k.quiet} {
		for i := range samples {
			least = min(least, samples[i].took)
		}
	}
	return least
}

// Expected is Cost, with a guess for a kind without a sample.
func (k *Kind) Expected() time.Duration { return cmp.Or(k.cost, 100*time.Millisecond) }

// Usual returns the mean duration of the requests that had the least company, and so are the least likely to have waited in the backend.
// longest is what such a request may take. Both are 0 without a sample.
func (k *Kind) Usual() (mean, longest time.Duration) { return k.usual, k.longest }

// Outlasting returns the duration that suffices for most of the recent requests that took longer than d. It returns 0 if those are only outliers.
func (k *Kind) Outlasting(d time.Duration) time.Duration {
	const maxOutliers = 2
	var longer []time.Duration
	shorter := 0
	for i := range k.recent {
		switch s := &k.recent[i]; {
		case s.waited:
		case s.took > d:
			longer = append(longer, s.took)
		default:
			shorter++
		}
	}
	if len(longer) <= min(shorter, maxOutliers) {
		return 0
	}
	slices.Sort(longer)
	return longer[len(longer)*3/4]
}

func (h *history) add(s sample, rebase bool) {
	if len(h.recent) < maxRecent {
		h.recent = append(h.recent, s)
	} else {
		h.recent[h.next], h.next = s, (h.next+1)%maxRecent
	}
	h.cost += (s.took - h.cost) / time.Duration(min(len(h.recent), costSamples))
	if h.faster++; 2*s.took >= h.usual {
		h.faster = 0
	}
	if rebase || h.faster >= 2*maxQuiet { // the quiet samples may have waited behind the requests of other senders
		h.quiet, h.faster = h.quiet[:0], 0
	}
	if !s.waited {
		h.addQuiet(s)
	}
}

// restore adds a sample from before a split, unless it is there already.
func (h *history) restore(s sample) {
	if !slices.Contains(h.recent, s) {
		h.add(s, false)
	}
}

// addQuiet keeps a sample if its company is among the least. It replaces older ones with the same company.
func (h *history) addQuiet(s sample) {
	at := slices.IndexFunc(h.quiet, func(q sample) bool { return q.company >= s.company || s.company <= 1 })
	if at < 0 {
		at = len(h.quiet)
	}
	h.quiet = slices.Insert(h.quiet, at, s)
	n := min(len(h.quiet), maxQuiet)
	for n > minQuiet && h.quiet[n-1].company > 2*h.quiet[0].company+3 {
		n--
	}
	h.quiet, h.usual, h.longest = h.quiet[:n], 0, 0
	for i := range h.quiet {
		h.usual, h.longest = h.usual+h.quiet[i].took/time.Duration(n), max(h.longest, h.quiet[i].took)
	}
	h.longest = max(h.longest, h.usual+2*h.usual/time.Duration(n)) // few samples understate the spread
}
