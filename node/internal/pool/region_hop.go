package pool

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/hop"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/redirect"
)

const (
	// spillPatience is how long a spilled call may wait in the other region. A short queue there keeps its slots busy while the next
	// call is under way.
	spillPatience = 500 * time.Millisecond
	// declinePause is how long a region gets no calls for an API key and model after a decline that its load does not explain.
	declinePause = time.Second
)

// crossing is the part of a lease that concerns another region.
type crossing struct {
	hop.Call
	node *regionNode // nil if the region is down
	// declined and hasLoad describe the head of the response.
	declined, hasLoad bool
}

// cross chooses the node of the lease's region.
func (l *lease) cross(failover bool, now time.Time) {
	call := l.want.Call
	x := &crossing{
		User: call.User, Priority: call.Priority, Affinity: call.Affinity, Spilled: !failover, MaxWait: spillPatience,
		Route: call.Pool, To: redirect.Node{Region: l.member.backend.Region},
	}
	if failover {
		x.OnlyRegion = len(withModel(l.pool.members, call, now)) == 1
		x.MaxWait = time.Hour // the route's max_wait in that region applies
		if !call.StartBy.IsZero() {
			x.MaxWait = max(call.StartBy.Sub(now), spillPatience)
		}
	}
	x.node, _ = l.member.region.soonest(call, failover)
	if x.node != nil {
		x.To = x.node.Node
		x.node.inFlight++
	}
	l.crossing = x
}

// prepareHop has the call sent to the lease's region. It keeps routing.KeyPlacesHeader, because that region adds its own API key.
func (l *lease) prepareHop(c *dispatch.Call) {
	if c.Timeout > 0 { // the wait in the other region counts against it
		l.crossing.MaxWait = min(l.crossing.MaxWait, c.Timeout/2)
	}
	c.Exchange = func(ctx context.Context, r egress.Request) (*http.Response, error) {
		resp, err := l.registry.fleet.client.Do(ctx, &l.crossing.Call, r)
		if err == nil {
			l.observeHop(resp)
		}
		return resp, err
	}
}

// observeHop takes the headers that are meant for this node out of the response to a hop.
func (l *lease) observeHop(resp *http.Response) {
	x, loads := l.crossing, hop.ParseLoads(resp.Header.Get(redirect.LoadHeader))
	x.declined, x.hasLoad = hop.Declined(resp.StatusCode, resp.Header), loads != nil
	resp.Header.Del(redirect.LoadHeader)
	resp.Header.Del(hop.DeclinedHeader)
	if !x.hasLoad {
		return
	}
	l.registry.update(l.want.Pool, func(*pool, time.Time) {
		x.node.report(loads, x.Route)
		if resp.ContentLength >= 0 { // the call has already left its slot
			x.node.reported--
		}
	})
}

// reportHop records the outcome of a call to another region. What that region's backends ask for applies only there, so the
// signal for the pool has no hints.
func (r *Registry) reportHop(l *lease, out dispatch.Outcome, sig pace.Signal) pace.Signal {
	whole := pace.Signal{Status: sig.Status, Failed: sig.Failed, Isolated: true, Repeated: true, Usage: sig.Usage}
	declined := out.Class == "" && (l.crossing.declined || l.keyRefused(out))
	broken := out.Class != "" && out.Status == 0 && !out.Canceled()
	refusal := modelapi.NoRefusal
	if !declined {
		refusal = l.refusalIn(out)
	}
	r.update(l.want.Pool, func(p *pool, now time.Time) {
		m, x := l.member, l.crossing
		l.release(adaptive.Sample{}, now)
		switch {
		case broken && x.node != nil: // until its next probe
			x.node.load.Down = true
		case declined:
			l.noteDecline(out.Status, now)
		case out.Class == "" && !sig.Failed:
			p.work.add(m, out.Took)
		}
		if !declined {
			l.recordSample(&out, now)
			if l.subject() != 0 && out.Status == http.StatusInternalServerError { // a page that is broken everywhere stays in its region
				m.subjects.Failed(l.subject(), 0, now)
			}
		}
		before := m.health
		m.updateRegionHealth()
		r.followHealth(l.want.Pool, m, before)
		l.conclude(refusal, out, now)
		unsent := broken && !out.MaybeExecuted
		if declined || unsent {
			l.refused = declined
			whole.Held = p.hasAlternative(l, now)
			l.reportDown(&whole, now)
		}
	})
	return whole
}

// noteDecline keeps the next calls from meeting the same decline. The caller holds Registry.mu.
func (l *lease) noteDecline(status int, now time.Time) {
	switch x := l.crossing; {
	case !x.hasLoad && status != http.StatusRequestEntityTooLarge: // the node is draining, or has lost the route
		x.node.load.Down = true
	case x.node.load.Down:
	case x.Spilled && x.node.load.Spare == 0:
		x.node.reported = min(x.node.reported, x.node.inFlight)
	default:
		l.member.quotas.use(l.want.Call, now).declinedUntil = now.Add(declinePause)
	}
}

// keyRefused reports whether the API keys of the other region's backends do not work.
func (l *lease) keyRefused(out dispatch.Outcome) bool {
	if out.Status < http.StatusBadRequest || !slices.ContainsFunc(l.clientHeaders, routing.IsKeyPlaces) {
		return false
	}
	refusal := modelapi.RefusalOf(out.Status, out.Header, out.Body)
	return refusal == modelapi.BadKey || refusal == modelapi.NoCredit
}

// hasAlternative reports whether a call that its region has not taken can go elsewhere, or to another node there. The hop then uses
// no retry, and its client never sees the outcome.
func (p *pool) hasAlternative(l *lease, now time.Time) bool {
	call := l.want.Call
	return slices.ContainsFunc(p.candidates(call, now), func(m *member) bool { return isLocal(m) || m.takesHops(call, now) })
}
