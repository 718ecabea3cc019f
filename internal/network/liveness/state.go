package liveness

import "time"

const (
	// A peer gets a probe when it has not responded for busyInterval while a request waits, and otherwise for idleInterval. That is longer
	// than the polls of a small cluster take, so it sends no probes while it is idle.
	busyInterval = 2 * Tick
	idleInterval = 9 * Tick
	// silentInterval is the time between the probes of a silent peer. Probes overlap, because one may be stuck on a dead connection.
	silentInterval = time.Second
	// minPatience is how long probes go unanswered before a peer is silent. It outlasts the retransmission of a lost SYN.
	minPatience = 1500 * time.Millisecond
	// maxPatience is the same for a peer that has lately been slow.
	maxPatience = 5 * time.Second
	// longPause is how long a peer has not responded when Patient requests fail.
	longPause = 4500 * time.Millisecond
	// pauseMemory is the time in which the memory of a pause fades to about a third.
	pauseMemory = time.Minute
	// lostAfter is long, because an aborted request cannot be resumed.
	lostAfter = 10 * time.Second
	// lateTick is how much a late tick counts as silence. It is not zero, so that no request waits for a verdict without end.
	lateTick = Tick / 8
)

// state is what a Monitor has seen of one peer.
type state struct {
	listed  bool
	asked   bool // a request has been sent since the last response
	probed  bool // and so has a probe
	waiting bool // a request was open at the last tick
	watched map[*Request]struct{}

	quiet   time.Duration // since the last response
	idle    time.Duration // since the last response or probe
	silence time.Duration // since the first probe without a response
	pause   time.Duration // the longest recent silence that soon ended
	// verdict is closed when a suspect peer responds or becomes silent. It is nil unless a request waits for that.
	verdict chan struct{}
}

func (s *state) advance(onTime bool) {
	s.quiet += Tick
	s.idle += Tick
	s.pause -= s.pause / (pauseMemory / Tick)
	switch {
	case s.probed && onTime:
		s.silence += Tick
	case s.probed:
		s.silence += lateTick
	}
}

// startProbe reports whether the caller must probe the peer now.
func (s *state) startProbe() bool {
	interval, waited := idleInterval, s.waiting
	s.waiting = s.asked || len(s.watched) > 0
	switch {
	case s.silent():
		interval = silentInterval
	case s.probed, waited && s.waiting:
		interval = busyInterval
	}
	if s.idle < interval {
		return false
	}
	s.idle, s.probed = 0, true
	return true
}

func (s *state) suspect() bool { return s.silence >= Tick }

// silent allows for a peer's recent pauses, so that a busy machine loses its tenants and routes at most once.
func (s *state) silent() bool {
	return s.silence >= min(minPatience+2*s.pause.Round(Tick), maxPatience)
}

func (s *state) fails(k Kind) bool { return s.silent() && (k != Patient || s.quiet >= longPause) }

func (s *state) responded() {
	if s.silence < maxPatience {
		s.pause = max(s.pause, s.silence)
	}
	s.asked, s.probed = false, false
	s.quiet, s.idle, s.silence = 0, 0, 0
	s.decide()
}

func (s *state) decide() {
	if s.verdict != nil {
		close(s.verdict)
		s.verdict = nil
	}
}

// abortRequests ends the requests that must not wait for a silent peer any longer.
func (s *state) abortRequests() {
	s.decide()
	for r := range s.watched {
		if r.kind != Once && s.fails(r.kind) || s.silence >= lostAfter && r.Stall.Exceeds(lostAfter/2) {
			r.cancel(ErrSilent)
		}
	}
}
