package pace

import (
	"net/http"
	"slices"
	"time"
)

// sim simulates a target and its tenants in virtual time. A failed job immediately rejoins the end of its tenant's queue.
type sim struct {
	target  *Target[*simTenant]
	now     time.Duration // since start
	parties []*simTenant
	open    []call
	busiest int // peak number of requests in flight
	early   int // requests that started during their tenant's pause
}

// simTenant is a tenant with a number of jobs.
type simTenant struct {
	flow   Flow[*simTenant]
	name   string
	jobs   int
	reply  reply
	sent   int
	failed int
	starts []time.Duration
	busy   time.Duration // total time that its requests were in flight
}

// reply is the target's scripted response.
type reply struct {
	took   time.Duration
	status int
	header http.Header
}

type call struct {
	slot  Slot[*simTenant]
	by    *simTenant
	reply reply
	ends  time.Duration
}

func newSim(s Settings) *sim { return &sim{target: NewTarget[*simTenant](s)} }

// tenant returns the named tenant and creates it if needed. By default the target responds to it as fast as possible.
func (s *sim) tenant(name string) *simTenant {
	for _, p := range s.parties {
		if p.name == name {
			return p
		}
	}
	p := &simTenant{name: name, reply: reply{status: 200}}
	p.flow.Lane = p
	s.parties = append(s.parties, p)
	return p
}

func (s *sim) at() time.Time { return start.Add(s.now) }

// add queues jobs of a tenant.
func (s *sim) add(p *simTenant, jobs int) {
	p.jobs += jobs
	s.target.Add(&p.flow)
}

// run advances the simulation by a duration.
func (s *sim) run(span time.Duration) {
	for end := s.now + span; ; {
		next := s.pump()
		if len(s.open) > 0 {
			next = min(next, s.open[0].ends)
		}
		if next > end {
			s.now = end
			return
		}
		s.now = next
		for len(s.open) > 0 && s.open[0].ends <= s.now {
			s.end()
		}
	}
}

// pump starts every dispatch that may start, and returns when to check again.
func (s *sim) pump() time.Duration {
	for {
		f, w := s.target.Next(s.at())
		for range 2 {
			s.target.Forget(s.at())
		}
		switch {
		case f == nil && w.For > 0:
			return s.now + w.For
		case f == nil:
			return 1 << 62
		case f.Lane.jobs == 0:
			s.target.Skip(s.at())
		default:
			s.start(f.Lane)
		}
	}
}

func (s *sim) start(p *simTenant) {
	p.jobs--
	p.sent++
	p.starts = append(p.starts, s.now)
	if p.flow.CoolsUntil().After(s.at()) {
		s.early++
	}
	c := call{s.target.Start(1, p.jobs > 0, s.at()), p, p.reply, s.now + p.reply.took}
	at := len(s.open)
	for at > 0 && s.open[at-1].ends > c.ends {
		at--
	}
	s.open = slices.Insert(s.open, at, c)
	s.busiest = max(s.busiest, len(s.open))
}

// end finishes the request that is due to finish first.
func (s *sim) end() {
	c := s.open[0]
	s.open = s.open[1:]
	c.by.busy += c.reply.took
	failed := c.reply.status >= 500 || c.reply.status == 429
	s.target.Done(c.slot, ReadSignal(c.reply.status, failed, c.reply.header, s.at()), s.at())
	if failed {
		c.by.failed++
		s.add(c.by, 1)
	}
}

// starts returns the start times of all dispatches.
func (s *sim) starts() []time.Time {
	var all []time.Time
	for _, p := range s.parties {
		for _, d := range p.starts {
			all = append(all, at(d))
		}
	}
	slices.SortFunc(all, time.Time.Compare)
	return all
}
