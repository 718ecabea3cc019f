package pace

import (
	"slices"
	"testing"
	"time"
)

// converse takes one step. Each user whose call has ended then sends the next one.
func (l *lobby) converse(users []*sender) {
	l.run(1)
	for _, s := range users {
		if s.jobs == 0 && s.flow.InFlight() == 0 {
			s.jobs = 1
			l.target.Add(&s.flow)
		}
	}
}

// enterMany adds n new tenants with one job each.
func (l *lobby) enterMany(n int) []*sender {
	users := make([]*sender, n)
	for i := range users {
		users[i] = l.enter(1)
	}
	return users
}

func TestUsersWhoStartTogetherAllGetATurn(t *testing.T) {
	for name, c := range map[string]struct{ slots, regulars, team, dispatches int }{
		"after a restart":  {slots: 6, team: 14, dispatches: 21},
		"a large team":     {slots: 32, team: 100, dispatches: 150},
		"beside a regular": {slots: 2, regulars: 1, team: 10, dispatches: 18},
		"all slots in use": {slots: 6, regulars: 6, team: 14, dispatches: 40},
	} {
		for _, kind := range lobbyKinds {
			t.Run(name+"/"+kind, func(t *testing.T) {
				l := newLobby(kind, c.slots, 5*time.Second)
				users := l.enterMany(c.regulars)
				for range 100 {
					l.converse(users)
				}
				before := l.started
				users = append(users, l.enterMany(c.team)...)
				for step := 0; step < c.dispatches && l.started-before < c.dispatches; step++ {
					l.converse(users)
				}
				if at := slices.IndexFunc(users, func(s *sender) bool { return s.served == 0 }); at >= 0 {
					t.Errorf("user %d has had none of %d dispatches", at, l.started-before)
				}
			})
		}
	}
}

func TestReturningUserAdmitsFewOfACrawlersTenants(t *testing.T) {
	for name, c := range map[string]struct {
		kind          string
		hangUps, want int
	}{
		"model calls":           {kind: "model calls", want: admittedPerReturn},
		"pooled calls":          {kind: "pooled calls", want: admittedPerReturn},
		"a short task":          {kind: "plain calls"},
		"clients are giving up": {kind: "model calls", hangUps: 3},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLobby(c.kind, 1, 20*time.Millisecond)
			user, crawler := l.enterMany(1), l.enterMany(200)
			l.run(1)
			for _, s := range crawler[:c.hangUps] {
				l.target.GaveUp(&s.flow, Slot[*sender]{}, 5*time.Second, l.now)
			}
			admitted := map[*sender]bool{}
			for range 100 {
				l.converse(user)
				for _, s := range crawler {
					if s.served == 0 && s.flow.newcomer == nil {
						admitted[s] = true
					}
				}
			}
			if len(admitted) != c.want || user[0].served < 20 {
				t.Errorf("%d tenants were admitted, want %d; the user got %d of 100 dispatches", len(admitted), c.want, user[0].served)
			}
		})
	}
}
