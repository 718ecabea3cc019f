package quota

import (
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
)

const (
	// maxDispatches limits the log of a Sharing. It holds 12 s at 10,000 calls a minute.
	maxDispatches = 2048
	// forgetIdle is how long a Sharing keeps an unused Account.
	forgetIdle = 10 * time.Minute
)

// Account is the State of one API key and model, which may share its quota with others. Each Account learns only from its own
// responses, and counts the dispatches of its partners until the next one. A wrong partnership thus costs little until it ends.
type Account struct {
	State
	// Backend and Model name the account. Organization is what its responses state, or "".
	Backend, Model, Organization string

	partners  []*Account
	disproved []*Account // former partners, which the organization alone does not make partners again
	baseline  baseline
	listed    bool // Sharing.accounts has it
}

// SharesWith reports whether two accounts are treated as one quota.
func (a *Account) SharesWith(b *Account) bool { return slices.Contains(a.partners, b) }

// dispatch is an entry of the log of a Sharing.
type dispatch struct {
	account *Account // nil if the target did not count the request
	amounts Amounts
	at      time.Time
	// remaining is the number of requests that its response has reported, if the target has accepted it.
	remaining float64
	accepted  bool
}

// Sharing finds the Accounts that share a quota, such as the API keys of one organization or the models of one family. Its methods
// replace those of the Accounts' States. The zero Sharing is ready to use.
type Sharing struct {
	accounts []*Account
	log      []dispatch
	dropped  uint64 // the entries before log[0]
}

// Change is the start or the end of a partnership.
type Change struct {
	Partner *Account
	Shared  bool
}

// Take is State.Take, and also counts the dispatch against the account's partners.
func (s *Sharing) Take(a *Account, t *Ticket, now time.Time) {
	a.Take(t, Ramp{}, now)
	if !a.listed {
		s.forgetUnused(now)
		s.accounts, a.listed = append(s.accounts, a), true
	}
	for _, partner := range a.partners {
		for i := range partner.limits {
			partner.limits[i].take(t.Amounts[partner.limits[i].unit], now)
		}
	}
	if len(s.log) == maxDispatches {
		s.log, s.dropped = slices.Delete(s.log, 0, maxDispatches/2), s.dropped+maxDispatches/2
	}
	s.log = append(s.log, dispatch{account: a, amounts: t.Amounts, at: now})
	t.logged = s.dropped + uint64(len(s.log))
}

func (s *Sharing) forgetUnused(now time.Time) {
	unused := func(a *Account) bool { return a.Expired(a.last, forgetIdle, now) }
	for _, a := range s.accounts {
		a.partners, a.disproved = slices.DeleteFunc(a.partners, unused), slices.DeleteFunc(a.disproved, unused)
		if unused(a) {
			a.listed, a.partners = false, nil
		}
	}
	s.accounts = slices.DeleteFunc(s.accounts, unused)
}

// GiveBack is State.GiveBack, and also returns the quota to the account's partners.
func (s *Sharing) GiveBack(a *Account, t *Ticket) {
	a.GiveBack(t)
	if t.logged > s.dropped {
		s.log[t.logged-s.dropped-1].account = nil
	}
	for _, partner := range a.partners {
		for i := range partner.limits {
			partner.limits[i].giveBack(t.Amounts[partner.limits[i].unit])
		}
	}
}

// Accepted records the reports in a successful response. The caller then calls Learn.
func (s *Sharing) Accepted(t *Ticket, reports []ratelimit.Quota) {
	if at := slices.IndexFunc(reports, countsRequests); at >= 0 && t.logged > s.dropped {
		d := &s.log[t.logged-s.dropped-1]
		d.remaining, d.accepted = reports[at].Remaining, true
	}
}

// Learn is State.Learn. It returns the partnerships that the response has started or ended.
func (s *Sharing) Learn(a *Account, t *Ticket, reports []ratelimit.Quota, now time.Time) (changes []Change) {
	if len(s.accounts) < 2 || len(reports) == 0 {
		a.Learn(t, reports, now)
		return nil
	}
	changes = s.findPartners(a, t, reports, now)
	var byPartners Amounts
	for _, d := range s.log[max(t.logged, s.dropped)-s.dropped:] {
		// Another API key that has not responded yet may turn out to be a partner.
		undecided := d.account != nil && d.account.reported == 0 && d.account != a && d.account.Model == a.Model
		if undecided && a.Organization != "" || a.SharesWith(d.account) {
			for unit, amount := range d.amounts {
				byPartners[unit] += amount
			}
		}
	}
	a.learn(t, reports, &byPartners, now)
	return changes
}
