package quota

import (
	"math"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/ratemath"
)

// Two accounts with equal limits become partners if they have the same organization and model, or if the requests of one are missing
// from what the other reports. They part once a report has more requests left than one quota could. Only requests are counted,
// because a number of tokens is an estimate.
const (
	// minMissing is the number of requests that must be missing from a report. Rounding explains one.
	minMissing = 3
	// A report is compared with the baseline once in compareInterval, and replaces it after baselineAge. Both are judgements.
	compareInterval, baselineAge = time.Second, 10 * time.Second
	// Under a low limit, a baseline lasts for baselineRequests, so that a partner can send minMissing of them.
	baselineRequests = 4 * minMissing
)

// baseline is an earlier report of an account's limit on requests.
type baseline struct {
	remaining          float64
	sentAt, comparedAt time.Time
	resetAt            time.Time
}

// count is a number of requests that is known only within bounds.
type count struct{ least, most float64 }

// findPartners applies what a response shows about the account's partners.
func (s *Sharing) findPartners(a *Account, t *Ticket, reports []ratelimit.Quota, now time.Time) (changes []Change) {
	var sent map[*Account]count
	used, compared := s.usedSinceBaseline(a, t, reports, now)
	if compared {
		sent = s.sentBetween(a.baseline.sentAt, t.at)
	}
	var byAlike float64
	for b, n := range sent {
		if b == a || a.resembles(b, reports) {
			byAlike += n.most
		}
	}
	missing := used.least-sent[a].most >= minMissing && used.least <= byAlike+1 // else other programs use the quota
	for _, b := range s.accounts {
		if b == a || b.reported == 0 {
			continue
		}
		shared := a.SharesWith(b)
		switch {
		case !a.resembles(b, reports), sent[b].least > 0 && sent[a].least+sent[b].least > used.most+1,
			shared && s.countedApart(a, b, t.at):
			shared = false
		case missing && sent[b].least >= minMissing:
			shared = true
		case a.Organization != "" && a.Organization == b.Organization && a.Model == b.Model && !slices.Contains(a.disproved, b):
			shared = true
		}
		if shared != a.SharesWith(b) {
			a.setPartner(b, shared)
			b.setPartner(a, shared)
			changes = append(changes, Change{b, shared})
		}
	}
	a.renewBaseline(t, reports, now)
	return changes
}

// countedApart reports whether the responses to a burst around a given time show two counters. One counter gives each request
// another remainder, whatever their order.
func (s *Sharing) countedApart(a, b *Account, at time.Time) bool {
	requests, lowest, highest := 0.0, math.Inf(1), 0.0
	for _, d := range slices.Backward(s.log) {
		if d.at.Before(at.Add(-overtakeWindow)) {
			break
		}
		if d.accepted && (d.account == a || d.account == b) && !d.at.After(at) {
			requests, lowest, highest = requests+1, min(lowest, d.remaining), max(highest, d.remaining)
		}
	}
	var refilled float64
	for _, q := range a.limits {
		if q.unit == ratelimit.Requests {
			refilled = max(refilled, q.refill*2*overtakeWindow.Seconds())
		}
	}
	return requests > 0 && requests > highest-lowest+2+refilled
}

// resembles reports whether another account may have the quota that a's reports describe.
func (a *Account) resembles(b *Account, reports []ratelimit.Quota) bool {
	differs := func(r ratelimit.Quota) bool {
		return slices.ContainsFunc(b.limits, func(q reportedLimit) bool { return q.name == r.Name && q.limit != r.Limit })
	}
	sameOrganization := a.Organization == b.Organization || a.Organization == "" || b.Organization == ""
	return sameOrganization && b.ReportsLimits() && !slices.ContainsFunc(reports, differs)
}

func (a *Account) setPartner(b *Account, shared bool) {
	if shared {
		a.partners = append(a.partners, b)
		return
	}
	a.partners = slices.DeleteFunc(a.partners, func(partner *Account) bool { return partner == b })
	if !slices.Contains(a.disproved, b) {
		a.disproved = append(a.disproved, b)
	}
}

func countsRequests(r ratelimit.Quota) bool { return r.Unit == ratelimit.Requests }

// usedSinceBaseline returns how many requests the target has counted between the baseline and a report. ok is false if no comparison
// is due or possible.
func (s *Sharing) usedSinceBaseline(a *Account, t *Ticket, reports []ratelimit.Quota, now time.Time) (used count, ok bool) {
	base, at := &a.baseline, slices.IndexFunc(reports, countsRequests)
	if at < 0 || base.sentAt.IsZero() || t.at.Sub(base.comparedAt) < compareInterval {
		return count{}, false
	}
	r := reports[at]
	at = slices.IndexFunc(a.limits, func(q reportedLimit) bool { return q.name == r.Name })
	logged := s.dropped == 0 || s.log[0].at.Before(base.sentAt.Add(-overtakeWindow))
	if at < 0 || !logged || a.limits[at].refill == 0 && now.After(base.resetAt.Add(-resetPrecision)) {
		base.sentAt = time.Time{}
		return count{}, false
	}
	q := &a.limits[at]
	base.comparedAt = t.at
	elapsed := t.at.Sub(base.sentAt)
	least := min(base.remaining+q.refill*(elapsed-overtakeWindow).Seconds(), q.limit) // a full bucket does not refill
	most := base.remaining + q.refill*(elapsed+overtakeWindow).Seconds()
	return count{least - r.Remaining, most - r.Remaining}, true
}

func (a *Account) renewBaseline(t *Ticket, reports []ratelimit.Quota, now time.Time) {
	at := slices.IndexFunc(reports, countsRequests)
	if at < 0 {
		return
	}
	r := reports[at]
	slow := ratemath.Seconds(r.Window.Seconds() * baselineRequests / max(r.Limit, 1))
	if a.baseline.sentAt.IsZero() || t.at.Sub(a.baseline.sentAt) >= max(baselineAge, slow) {
		a.baseline = baseline{remaining: r.Remaining, sentAt: t.at, comparedAt: t.at, resetAt: now.Add(r.Reset)}
	}
}

// sentBetween counts each account's requests that reached the target between two others, which were sent at the given times.
func (s *Sharing) sentBetween(from, to time.Time) map[*Account]count {
	sent := make(map[*Account]count)
	for _, d := range slices.Backward(s.log) {
		if d.at.Before(from.Add(-overtakeWindow)) {
			break
		}
		if d.account == nil || d.at.After(to.Add(overtakeWindow)) {
			continue
		}
		n := sent[d.account]
		n.most++
		if d.at.After(from.Add(overtakeWindow)) && d.at.Before(to.Add(-overtakeWindow)) {
			n.least++
		}
		sent[d.account] = n
	}
	return sent
}
