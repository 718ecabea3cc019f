package pool

import (
	"slices"
	"time"
)

const (
	// drainWithin is the time in which the needed backends would clear the backlog.
	drainWithin = time.Minute
	// peakSamples is the number of samples, one for each sweepInterval, of which the highest is the estimate. An autoscaler thus sees
	// a burst between two scrapes, and no dip between two bursts.
	peakSamples = 60
	// smoothing is about the number of samples in a moving average.
	smoothing = 10
	// fullLoad is the utilization from which a backlog is due to a lack of backends.
	fullLoad = 0.9
)

// work is what a pool's members have completed since the last sample.
type work struct {
	served  int           // by scalable members
	took    time.Duration // the sum for those requests
	spilled int
}

// add counts a request that a member has served.
func (w *work) add(m *member, took time.Duration) {
	switch {
	case m.scalable():
		w.served++
		w.took += took
	case m.backend.SpillAfter > 0, !isLocal(m):
		w.spilled++
	}
}

// scalable reports whether an autoscaler may add more members like m. A static member without a concurrency limit is a provider's API.
func (m *member) scalable() bool {
	limited := m.slots.search || m.slots.total() > 0
	ownServer := !m.static || limited
	return m.backend.SpillAfter == 0 && ownServer
}

// usage is one sample of a pool. Only work.spilled and inFlight count the members that are not scalable.
type usage struct {
	work
	inFlight   int // at all members
	up         int
	busy       int     // requests in flight at the members that are up
	slots, rps float64 // the sums of their limits, for all nodes together
	anyFull    bool
	share      float64 // this node's part of their rates
}

// takeUsage samples the pool, and resets its work.
func (p *pool) takeUsage(c *conditions) usage {
	u := usage{work: p.work, inFlight: p.inFlight, share: c.share.Rate / float64(c.share.Nodes)}
	p.work = work{}
	whole := c.share
	whole.Slots = whole.Nodes
	for _, m := range p.members {
		if !m.scalable() || m.out() {
			continue
		}
		u.up++
		u.busy += m.slots.inFlight
		u.slots += float64(m.maxConcurrent(whole))
		u.rps += m.allowed()
		u.anyFull = u.anyFull || m.slots.inFlight >= m.maxConcurrent(c.share)
	}
	return u
}

// need estimates how many backends this node's work at one pool needs. It is a fraction, so that the estimates of a cluster's nodes
// add up. What it has measured of one backend outlasts the backends.
type need struct {
	slots, rps float64 // of one backend
	latency    float64 // in seconds; 0 until a backend has served a request

	// Moving averages of requests in flight, and of requests a second.
	busy, served, spilled float64

	samples [peakSamples]float64
	next    int // index in samples
}

// add records a sample. backlog counts the unfinished jobs, in flight or not.
func (n *need) add(u usage, backlog int) {
	n.measure(u)
	n.samples[n.next] = 0
	if backlog > 0 || u.served+u.spilled > 0 {
		n.samples[n.next] = n.estimate(u, max(backlog-u.inFlight, 0))
	}
	n.next = (n.next + 1) % peakSamples
}

func (n *need) measure(u usage) {
	if u.up > 0 {
		n.slots, n.rps = u.slots/float64(u.up), u.rps/float64(u.up)
	}
	if u.served > 0 {
		latency := max(u.took/time.Duration(u.served), time.Microsecond).Seconds()
		if n.latency == 0 {
			n.latency = latency
		}
		n.latency += (latency - n.latency) / smoothing
	}
	n.busy += (float64(u.busy) - n.busy) / smoothing
	n.served += (float64(u.served)/sweepInterval.Seconds() - n.served) / smoothing
	n.spilled += (float64(u.spilled)/sweepInterval.Seconds() - n.spilled) / smoothing
}

// estimate returns the backends that are in use, plus those that would take what spills and clear the backlog within drainWithin. A
// backlog that another limit causes, such as a pause or a quota, needs no backend.
func (n *need) estimate(u usage, waiting int) float64 {
	if n.slots == 0 {
		return 0
	}
	inUse := max(n.busy/n.slots, n.served/n.rps)
	if n.latency == 0 {
		return inUse
	}
	unmet := n.spilled
	if u.anyFull || inUse >= fullLoad*u.share*float64(u.up) {
		unmet += float64(waiting) / max(drainWithin.Seconds(), n.latency)
	}
	return inUse + unmet/min(n.slots/n.latency, n.rps)
}

func (n *need) peak() float64 { return slices.Max(n.samples[:]) }
