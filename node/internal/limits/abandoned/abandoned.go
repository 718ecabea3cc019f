// Package abandoned estimates for how long a backend works on a plain call whose client has left.
//
// The node passes a hang-up on. A backend that then responds has stopped working. One that closes the connection may have stopped, as
// Django on uvicorn has, or may work on, as Node.js and PHP behind nginx do. Such a call keeps its slot for as long as its kind takes. If
// the clients of a kind always leave first, only a trial shows that time: the node withholds one hang-up, and waits for the response.
//
// The package has no clock, goroutine or lock.
package abandoned

import (
	"maps"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
)

const (
	// MaxTime bounds a trial, and how long other calls wait for its result.
	MaxTime = time.Minute
	// maxGuess bounds the time that a call of unknown duration keeps its slot without a trial.
	maxGuess = 10 * time.Second
	// minHangUps is the number of a kind's hang-ups from which trials begin. One person's reload causes none.
	minHangUps = 3
	// stallTime is how long a kind that has been quick must go without a response before a trial. A stall mostly ends sooner.
	stallTime = 30 * time.Second
	// promptClose is the time within which a server that works on closes the connection.
	promptClose = 500 * time.Millisecond
	// recheck is how often a call asks for the result of a trial.
	recheck = 100 * time.Millisecond
)

// Work holds the recent hang-ups at one target. The zero Work is ready for use.
type Work struct {
	kinds map[uint32]*history
	trial *Call // one at a time, because it occupies a backend that would have cancelled it
}

// history covers the hang-ups of one kind, until a client gets a response or none has left for twice MaxTime.
type history struct {
	hangUps       int
	first, latest time.Time
	ran           time.Duration // by the latest call, before its hang-up
	took          time.Duration // of the latest trial
	nextTrialAt   time.Time
	stalled       bool // see stallTime
}

// Call is a call whose client has left.
type Call struct {
	// Trial means that the caller must withhold the hang-up.
	Trial bool

	kind         *history
	sent, hungUp time.Time
	usual        time.Duration // 0 if hardly any recent call of its kind has taken as long
	closed       bool
}

// HangUp records that the client of a call in flight has left. The caller must pass the result to End.
func (w *Work) HangUp(k *kinds.Kind, sent time.Time, mayWithhold bool, now time.Time) *Call {
	maps.DeleteFunc(w.kinds, func(_ uint32, h *history) bool { return now.Sub(h.latest) > 2*MaxTime })
	if w.kinds == nil {
		w.kinds = make(map[uint32]*history)
	}
	if w.kinds[k.ID] == nil {
		w.kinds[k.ID] = &history{first: now}
	}
	h := w.kinds[k.ID]
	h.hangUps, h.latest, h.ran = h.hangUps+1, now, now.Sub(sent)
	c := &Call{kind: h, sent: sent, hungUp: now, usual: k.Outlasting(h.ran)}
	if h.stalled = c.usual == 0 && k.Outlasting(0) > 0 && now.Sub(h.first) < stallTime; h.stalled {
		return c
	}
	isUnknown := c.usual == 0 || h.took > 0
	if c.Trial = mayWithhold && isUnknown && w.trial == nil && h.hangUps >= minHangUps && !now.Before(h.nextTrialAt); c.Trial {
		w.trial = c
	}
	return c
}

// TimeLeft returns how long a call keeps its slot after the backend has closed its connection. The caller must then ask again.
func (w *Work) TimeLeft(c *Call, now time.Time) time.Duration {
	if c.closed = c.closed || now.Sub(c.hungUp) < promptClose; !c.closed { // the close has come with the end of the work
		return 0
	}
	ran, total := c.hungUp.Sub(c.sent), c.usual
	if c.kind.took > ran {
		total = c.kind.took
	}
	if total > 0 {
		return max(total+total/32-now.Sub(c.sent), 0)
	}
	if w.inTrial(c.kind) && now.Sub(c.hungUp) < MaxTime {
		return recheck
	}
	return max(min(min(ran, maxGuess)-now.Sub(c.hungUp), recheck), 0)
}

// End records that a call has freed its slot. c may be nil.
func (w *Work) End(c *Call, now time.Time) {
	if c != nil && c.Trial {
		took := now.Sub(c.sent)
		w.trial, c.kind.took, c.kind.nextTrialAt = nil, took, now.Add(took)
	}
}

// Served records that a client has got its response. The hang-ups of that kind then say nothing about its other calls.
func (w *Work) Served(kind uint32) {
	if h := w.kinds[kind]; h != nil {
		*h = history{}
		delete(w.kinds, kind)
	}
}

// LeastCost returns how long the calls of a kind run before their clients leave. It returns 0 unless that keeps happening, and the latest
// may still end by itself.
func (w *Work) LeastCost(kind uint32, now time.Time) time.Duration {
	h := w.kinds[kind]
	if h == nil || h.hangUps < minHangUps || h.stalled || !w.inTrial(h) && now.Sub(h.latest) > max(h.took, maxGuess) {
		return 0
	}
	return h.ran
}

func (w *Work) inTrial(h *history) bool { return w.trial != nil && w.trial.kind == h && h.hangUps > 0 }
