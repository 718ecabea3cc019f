package quota

import (
	"math"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
)

// bucket is a target's limit on requests a minute. The zero time and usage make it full.
type bucket struct{ limit, used, second float64 }

func (b *bucket) count(second float64) []ratelimit.Quota {
	b.used, b.second = max(b.used-(second-b.second)*b.limit/60, 0)+1, second
	return []ratelimit.Quota{{
		Name: "requests", Unit: ratelimit.Requests, Limit: b.limit, Remaining: math.Floor(b.limit - b.used),
		Reset: time.Duration(b.used / b.limit * float64(time.Minute)), Window: time.Minute,
	}}
}

// exchange sends one request of an account, which the bucket counts.
func exchange(s *Sharing, a *Account, b *bucket, second float64) []Change {
	t, reports := &Ticket{Demand: *call(0)}, b.count(second)
	s.Take(a, t, at(second))
	defer a.End(t)
	s.Accepted(t, reports)
	return s.Learn(a, t, reports, at(second))
}

func TestSharingFindsTheAccountsOfOneQuota(t *testing.T) {
	for _, tt := range []struct {
		name          string
		organizations [2]string
		ownLimit      float64 // of the second account, or 0 if it uses the first one's
		byOthers      int     // requests of other programs, for each of ours
		wantChanges   int
	}{
		{"one organization", [2]string{"o", "o"}, 0, 0, 1},
		{"one quota without the header", [2]string{}, 0, 0, 1},
		{"two quotas without the header", [2]string{}, 120, 0, 0},
		{"two organizations", [2]string{"o", "p"}, 120, 0, 0},
		{"projects with different limits", [2]string{"o", "o"}, 100, 0, 0},
		{"projects with equal limits part again", [2]string{"o", "o"}, 120, 0, 2},
		{"another program uses one quota", [2]string{}, 120, 3, 0},
	} {
		var s Sharing
		a, b := &Account{Organization: tt.organizations[0]}, &Account{Organization: tt.organizations[1]}
		first := &bucket{limit: 120}
		other := first
		if tt.ownLimit > 0 {
			other = &bucket{limit: tt.ownLimit}
		}
		changes := 0
		for second := 0.0; second < 8; second += 0.25 {
			for range tt.byOthers {
				first.count(second)
			}
			changes += len(exchange(&s, a, first, second)) + len(exchange(&s, b, other, second+0.125))
		}
		if want := tt.wantChanges == 1; changes != tt.wantChanges || a.SharesWith(b) != want || b.SharesWith(a) != want {
			t.Errorf("%s: %d changes, want %d; shared: %t", tt.name, changes, tt.wantChanges, a.SharesWith(b))
		}
	}
}

// partners returns two accounts that have each used one request of a shared limit at second 0.
func partners(s *Sharing, limit float64) (a, b *Account) {
	a, b = &Account{Organization: "o"}, &Account{Organization: "o"}
	shared := &bucket{limit: limit}
	exchange(s, a, shared, 0)
	exchange(s, b, shared, 0)
	return a, b
}

func TestARequestCountsAgainstAPartnerUntilItIsGivenBack(t *testing.T) {
	var s Sharing
	a, b := partners(&s, 10)
	tickets := make([]Ticket, 8)
	for i := range tickets {
		tickets[i].Demand = *call(0)
		s.Take(a, &tickets[i], at(0))
	}
	if b.Wait(call(0), Ramp{}, at(0)) == 0 {
		t.Error("the partner has quota left")
	}
	s.GiveBack(a, &tickets[0])
	if wait := b.Wait(call(0), Ramp{}, at(0)); wait != 0 {
		t.Errorf("the partner waits %v for the request that was given back", wait)
	}
}

func TestSharingForgetsOldRequestsAndIdleAccounts(t *testing.T) {
	var s Sharing
	a, b := partners(&s, 120)
	slow, target := &Ticket{Demand: *call(0)}, &bucket{limit: 120}
	s.Take(a, slow, at(0))
	const last = 2 * maxDispatches
	for second := range last {
		exchange(&s, a, target, float64(second))
	}
	reports := target.count(last) // for a request that has left the log
	s.Accepted(slow, reports)
	s.Learn(a, slow, reports, at(last))
	s.GiveBack(a, slow)
	exchange(&s, new(Account), &bucket{limit: 60}, last)
	if len(s.log) > maxDispatches || len(s.accounts) != 2 || a.SharesWith(b) {
		t.Errorf("%d requests and %d accounts are kept; shared: %t", len(s.log), len(s.accounts), a.SharesWith(b))
	}
}
