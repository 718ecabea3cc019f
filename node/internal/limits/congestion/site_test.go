package congestion_test

import (
	"math"
	"math/rand/v2"
	"slices"
	"sort"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/kinds"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
)

const ms = time.Millisecond

const (
	served      = congestion.Served
	serverError = congestion.Failed
	broken      = congestion.Broke // a reset or a 502
)

// workers serves its requests first in, first out. A size of 0 means no limit.
type workers struct {
	size, busy int
	queue      []func()
	shuffles   bool
	lucky      float64 // the share of requests that go to the head of the queue
}

// page is one kind of call, with the clients that request it.
type page struct {
	cost     time.Duration // varies by a fifth
	spread   float64       // the standard deviation of the logarithm of a further factor
	think    time.Duration // between a client's response and its next request
	workers  *workers      // nil means those of the site
	computes bool
	async    bool          // after its own workers, it needs one of the site's for a moment
	patience time.Duration // after which the client of a running call asks again; 0 means never
	relay    time.Duration // the most by which the node sees the end late, so that a ping may overtake it
	download time.Duration // for which a response waits for its reader

	url               kinds.URL
	waiting           []time.Time
	inFlight, leaving int
	tally
}

// tally covers the latest site.run.
type tally struct {
	served, failed int
	held           time.Duration // the longest wait at the node
	took, work     time.Duration // the sums of the successful calls' results
}

type flight struct {
	*congestion.Call
	page *page
	gone bool
}

type event struct {
	at time.Time
	do func()
}

// site is a simulated backend behind a Plain.
type site struct {
	Plain   congestion.Plain
	workers workers
	// pingCost is how long a ping needs a worker. If it is 0, each ping has the result fixedPing.
	pingCost  time.Duration
	pingNoise time.Duration // the most that is added to pingCost at random
	fixedPing congestion.PingResult
	// lag delays each response at the node.
	lag time.Duration
	// reject returns the failure with which a new call ends at once, if any.
	reject func(*page) congestion.Outcome

	now         time.Time
	events      []event // the next one is last
	random      *rand.Rand
	table       kinds.Table
	pages       []*page
	flights     []*flight
	pings, peak int // in the latest run
}

func newSite(size int, pingCost time.Duration) *site {
	s := &site{workers: workers{size: size}, pingCost: pingCost, now: time.Unix(1e9, 0), random: rand.New(rand.NewPCG(1, 2))}
	var recheck func()
	recheck = func() { s.after(50*ms, recheck) }
	recheck()
	return s
}

func (s *site) after(d time.Duration, do func()) {
	at := s.now.Add(d)
	s.events = slices.Insert(s.events, sort.Search(len(s.events), func(i int) bool { return !s.events[i].at.After(at) }), event{at, do})
}

func (s *site) run(d time.Duration) {
	s.pings, s.peak = 0, len(s.flights)
	for _, p := range s.pages {
		p.tally = tally{}
	}
	done := false
	for s.after(d, func() { done = true }); !done; s.admit() {
		e := s.events[len(s.events)-1]
		s.now, s.events = e.at, s.events[:len(s.events)-1]
		e.do()
	}
}

// add gives the site a page. Each has another depth, and so its own kind from the start.
func (s *site) add(p page, clients int) *page {
	p.url = kinds.Parse("GET", "/a/b/c/d/e"[:2*len(s.pages)], 0)
	s.pages = append(s.pages, &p)
	s.join(&p, clients)
	return &p
}

func (s *site) join(p *page, clients int) {
	for range clients {
		s.after(time.Duration(s.random.Float64()*float64(p.think)), func() { p.waiting = append(p.waiting, s.now) })
	}
}

func (s *site) describe(p *page) *congestion.Call {
	c := &congestion.Call{URL: p.url, Computes: p.computes}
	c.Describe(&s.table)
	return c
}

// admit starts calls while the limit has room. The page with the fewest calls in flight goes first.
func (s *site) admit() {
	for {
		var next *page
		for _, p := range s.pages {
			if len(p.waiting) == 0 {
				continue
			}
			p.held = max(p.held, s.now.Sub(p.waiting[0]))
			if c := s.describe(p); (next == nil || p.inFlight < next.inFlight) && s.Plain.Admits(c, s.now) {
				next = p
			}
		}
		if next == nil {
			return
		}
		s.send(next)
	}
}

func (s *site) send(p *page) {
	f := &flight{Call: s.describe(p), page: p}
	s.Plain.Start(f.Call, s.now)
	s.flights, p.waiting = append(s.flights, f), p.waiting[1:]
	p.inFlight++
	s.peak = max(s.peak, len(s.flights))
	s.ping()
	if s.reject != nil {
		if failure := s.reject(p); failure != congestion.Unknown {
			s.after(2*ms, func() { s.end(f, failure) })
			return
		}
	}
	w := p.workers
	if w == nil {
		w = &s.workers
	}
	factor := 0.8 + 0.4*s.random.Float64()
	if p.spread > 0 {
		factor *= math.Exp(p.spread * s.random.NormFloat64())
	}
	s.work(w, time.Duration(float64(p.cost)*factor), func() { s.respond(f) })
	if p.patience > 0 {
		s.after(p.patience, func() { s.hangUp(f) })
	}
}

func (s *site) respond(f *flight) {
	switch p := f.page; {
	case p.async:
		s.work(&s.workers, ms, func() { s.end(f, served) })
	case p.relay > 0:
		s.after(time.Duration(s.random.Int64N(int64(p.relay))), func() { s.end(f, served) })
	case p.download > 0:
		f.Reader.Record(true, 0)
		s.after(p.download, func() {
			f.Reader.Record(false, p.download)
			s.end(f, served)
		})
	default:
		s.end(f, served)
	}
}

func (s *site) hangUp(f *flight) {
	if f.gone = slices.Contains(s.flights, f); f.gone {
		f.Abandon()
		f.page.failed++
		s.join(f.page, 1)
	}
}

// arrive sends calls at random times, whatever the responses.
func (s *site) arrive(p *page, perSecond float64) *page {
	s.after(time.Duration(s.random.ExpFloat64()/perSecond*float64(time.Second)), func() {
		p.waiting = append(p.waiting, s.now)
		p.leaving++
		s.arrive(p, perSecond)
	})
	return p
}

func (s *site) work(w *workers, cost time.Duration, done func()) {
	if w.size > 0 && w.busy >= w.size {
		at := len(w.queue)
		if w.lucky > 0 && s.random.Float64() < w.lucky {
			at = 0
		} else if w.shuffles {
			at = s.random.IntN(at + 1)
		}
		w.queue = slices.Insert(w.queue, at, func() { s.work(w, cost, done) })
		return
	}
	w.busy++
	s.after(cost, func() {
		for w.busy--; len(w.queue) > 0 && (w.size == 0 || w.busy < w.size); {
			next := w.queue[0]
			w.queue = w.queue[1:]
			next()
		}
		s.after(s.lag, done)
	})
}

func (s *site) end(f *flight, outcome congestion.Outcome) {
	p, at := f.page, slices.Index(s.flights, f)
	if at < 0 { // it has been reset
		return
	}
	s.flights = slices.Delete(s.flights, at, at+1)
	p.inFlight--
	if f.gone {
		s.Plain.Done(f.Call, congestion.Abandoned, s.now)
		f.Teach(&s.table, congestion.Abandoned)
		return
	}
	s.Plain.Done(f.Call, outcome, s.now)
	pause := p.think
	if r := f.Result; outcome != served {
		p.failed++
		pause = max(pause, p.cost)
	} else {
		p.served, p.took, p.work = p.served+1, p.took+r.Took, p.work+r.Work
	}
	f.Teach(&s.table, outcome)
	if p.leaving > 0 {
		p.leaving--
		return
	}
	s.after(pause, func() { p.waiting = append(p.waiting, s.now) })
}

// restart resets the calls in flight. New ones then fail at once for the given time.
func (s *site) restart(down time.Duration, failure congestion.Outcome) {
	reject, pingCost := s.reject, s.pingCost
	s.reject, s.pingCost, s.workers.queue = func(*page) congestion.Outcome { return failure }, 0, nil
	s.after(down, func() { s.reject, s.pingCost = reject, pingCost })
	for _, f := range s.flights {
		s.after(0, func() { s.end(f, broken) })
	}
}

func (s *site) ping() {
	ping, due := s.Plain.NextPing(s.now)
	if !due {
		return
	}
	s.after(max(ping.Delay, 0), func() {
		s.Plain.Sending(s.now)
		sent, open := s.now, true
		finish := func(r congestion.PingResult) {
			if open {
				open, r.Lag = false, max(r.Lag, s.lag)
				s.Plain.Pinged(r, s.now)
				s.ping()
			}
		}
		switch {
		case !ping.Send:
			s.after(10*ms, func() { finish(congestion.PingResult{}) })
			return
		case s.pingCost == 0:
			result := s.fixedPing
			s.after(max(result.Took, ms), func() { finish(result) })
		default:
			s.after(congestion.PingTimeout, func() { finish(congestion.PingResult{Took: congestion.PingTimeout}) })
			cost := s.pingCost
			if s.pingNoise > 0 {
				cost += time.Duration(s.random.Int64N(int64(s.pingNoise)))
			}
			s.work(&s.workers, cost, func() { finish(congestion.PingResult{Took: s.now.Sub(sent)}) })
		}
		s.pings++
	})
}

// busy returns the mean number of workers that the page's successful calls have used in a run of the given length.
func (p *page) busy(d time.Duration) float64 {
	return float64(p.served) * p.cost.Seconds() / d.Seconds()
}
