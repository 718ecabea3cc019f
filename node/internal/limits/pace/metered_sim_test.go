package pace

import (
	"cmp"
	"fmt"
	"math"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// meteredSim simulates a metered target and its tenants in virtual time. A throttled job rejoins its tenant's queue.
type meteredSim struct {
	target    *Target[*meteredTenant]
	now       time.Duration // since start
	open      []meteredCall // by end time
	sent      []meteredCall
	throttled int
}

// meteredTenant has jobs that are all alike.
type meteredTenant struct {
	flow     Flow[*meteredTenant]
	jobs     int
	price    Price
	usage    Usage
	took     time.Duration
	provider *provider // nil: every response is a 200 without headers
}

type meteredCall struct {
	slot     Slot[*meteredTenant]
	by       *meteredTenant
	at, ends time.Duration
	status   int
	header   http.Header
}

func newMeteredSim(m Metering) *meteredSim {
	return &meteredSim{target: NewTarget[*meteredTenant](Settings{RPS: 1000, MaxConcurrent: 4096, Metering: m})}
}

func (s *meteredSim) add(p meteredTenant) *meteredTenant {
	p.flow.Lane = &p
	s.target.Quote(&p.flow, &p.price)
	s.target.Add(&p.flow)
	return &p
}

func (s *meteredSim) run(span time.Duration) {
	for end := s.now + span; ; {
		next := s.pump()
		if len(s.open) > 0 {
			next = min(next, s.open[0].ends)
		}
		if next > end {
			s.now = end
			return
		}
		for s.now = next; len(s.open) > 0 && s.open[0].ends <= s.now; s.open = s.open[1:] {
			s.end(s.open[0])
		}
	}
}

// pump starts every dispatch that may start, and returns when to check again.
func (s *meteredSim) pump() time.Duration {
	for now := at(s.now); ; {
		f, w := s.target.Next(now)
		s.target.Forget(now)
		switch {
		case f == nil && w.For > 0:
			return s.now + w.For
		case f == nil:
			return 1 << 62
		case f.Lane.jobs == 0:
			s.target.Skip(now)
			continue
		}
		f.SetBacklog(f.Lane.jobs)
		slot, wait, ok := s.target.StartMetered(&f.Lane.price, f.Lane.jobs > 1, now)
		if wait > 0 {
			return s.now + wait
		}
		if ok {
			s.send(slot, f.Lane)
		}
	}
}

func (s *meteredSim) send(slot Slot[*meteredTenant], p *meteredTenant) {
	if !s.target.DepartCost(slot, at(s.now)) {
		panic("a request that did not stall was held back")
	}
	p.jobs--
	c := meteredCall{slot: slot, by: p, at: s.now, ends: s.now + p.took, status: 200}
	if p.provider != nil {
		c.status, c.header = p.provider.serve(&p.price, s.now)
	}
	if c.status != 200 { // a rejection does not wait for the model
		c.ends = s.now + cmp.Or(p.provider.rejectsIn, 50*time.Millisecond)
	}
	i, _ := slices.BinarySearchFunc(s.open, c.ends+1, func(c meteredCall, ends time.Duration) int { return int(c.ends - ends) })
	s.open = slices.Insert(s.open, i, c)
	if c.status == 200 {
		s.sent = append(s.sent, c)
	}
}

func (s *meteredSim) end(c meteredCall) {
	now := at(s.now)
	sig := ReadResponse(c.status, c.header, nil, now)
	if s.target.Learn(c.slot, c.status, c.header, now) {
		sig.Usage = c.by.usage
	}
	s.target.Settle(c.slot, sig, now)
	s.target.Done(c.slot, sig, now)
	if sig.Failed {
		s.throttled++
		c.by.jobs++
		s.target.Add(&c.by.flow)
	}
}

// count returns the successful requests of a tenant that started in [from, to).
func (s *meteredSim) count(p *meteredTenant, from, to time.Duration) (n float64) {
	for _, c := range s.sent {
		if c.by == p && c.at >= from && c.at < to {
			n++
		}
	}
	return n
}

// provider enforces one limit a minute, as a token bucket or in fixed windows.
type provider struct {
	limit  float64
	fixed  bool
	amount func(*Price) float64
	// names are the headers for the limit, what remains and the reset. Without names, the provider sends only Retry-After.
	names []string
	// candid makes a rejection carry the headers and the true wait, and silent makes it state no wait.
	candid, silent bool
	// rejectsEvery, if positive, gives every n-th request a 429.
	rejectsEvery, requests int
	// rejectsIn is how long a rejection takes; 0 means 50 ms.
	rejectsIn time.Duration

	used    float64
	updated time.Duration
}

var (
	openAITokens   = []string{"X-Ratelimit-Limit-Tokens", "X-Ratelimit-Remaining-Tokens", "X-Ratelimit-Reset-Tokens"}
	openAIRequests = []string{"X-Ratelimit-Limit-Requests", "X-Ratelimit-Remaining-Requests", "X-Ratelimit-Reset-Requests"}
	plainRequests  = []string{"X-Ratelimit-Limit", "X-Ratelimit-Remaining", "X-Ratelimit-Reset"}
	anthropicOut   = []string{
		"Anthropic-Ratelimit-Output-Tokens-Limit", "Anthropic-Ratelimit-Output-Tokens-Remaining", "Anthropic-Ratelimit-Output-Tokens-Reset",
	}
)

func each(amount float64) func(*Price) float64 { return func(*Price) float64 { return amount } }

func reserved(p *Price) float64 { return p.InputTokens + p.MaxOutputTokens }

func (p *provider) serve(price *Price, now time.Duration) (status int, h http.Header) {
	if p.requests++; p.rejectsEvery > 0 && p.requests%p.rejectsEvery == 0 {
		return 429, nil
	}
	if !p.fixed {
		p.used = max(p.used-(now-p.updated).Minutes()*p.limit, 0)
	} else if now/time.Minute != p.updated/time.Minute {
		p.used = 0
	}
	p.updated = now
	status, h = 200, http.Header{}
	missing := p.used + p.amount(price) - p.limit
	if missing <= ratemath.Epsilon {
		p.used += p.amount(price)
	}
	wait, reset := ratemath.Seconds(max(missing, 0)/p.limit*60), ratemath.Seconds(p.used/p.limit*60)
	if p.fixed {
		reset = time.Minute - now%time.Minute
		wait = reset
	}
	switch {
	case missing <= ratemath.Epsilon:
	case p.silent:
		return 429, h
	case p.candid:
		status = 429
		h.Set("Retry-After", fmt.Sprint(math.Ceil(wait.Seconds())))
	default:
		return 429, http.Header{"Retry-After": {"1"}}
	}
	for i, name := range p.names {
		h.Set(name, [...]string{fmt.Sprint(int(p.limit)), fmt.Sprint(int(p.limit - p.used)), fmt.Sprintf("%.3f", reset.Seconds()+0.001)}[i])
	}
	return status, h
}
