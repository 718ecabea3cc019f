package sendlimit

import (
	"log/slog"
	"net/http/httptrace"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// machine has a budget of 800 descriptors, of which slow targets get 700.
type machine struct {
	*Limiter
	t                   *testing.T
	busy, idle, started atomic.Int64
}

func run(t *testing.T, test func(*testing.T, *machine)) {
	synctest.Test(t, func(t *testing.T) {
		m := &machine{t: t}
		m.Limiter = &Limiter{
			Budget: 800, Logger: slog.New(slog.DiscardHandler),
			Conns: func() int { return int(m.busy.Load() + m.idle.Load()) }, CloseIdle: func() { m.idle.Store(0) },
		}
		test(t, m)
		time.Sleep(2 * time.Hour)
		m.mu.Lock()
		defer m.mu.Unlock()
		if m.attempts != 0 || m.dialing != 0 || m.passed != 0 || m.polling {
			t.Errorf("left %d attempts, %d dialing and %d preferred; polling is %t", m.attempts, m.dialing, m.passed, m.polling)
		}
	})
}

type attempt struct {
	target        string
	conns         int64
	dial, respond time.Duration
}

func (m *machine) start(n int, a attempt) {
	for range n {
		go func() {
			p, _ := m.Acquire(m.t.Context(), a.target, time.Now().Add(time.Hour))
			m.started.Add(1)
			time.Sleep(a.dial)
			m.busy.Add(a.conns)
			if trace := httptrace.ContextClientTrace(p.Context); trace != nil {
				trace.GotConn(httptrace.GotConnInfo{})
			}
			time.Sleep(a.respond)
			m.busy.Add(-a.conns)
			m.Release(p, true)
		}()
		synctest.Wait()
	}
}

func (m *machine) wantAdmitted(target string, within time.Duration) {
	m.t.Helper()
	if p, ok := m.Acquire(m.t.Context(), target, time.Now().Add(within)); ok {
		m.Release(p, true)
	} else {
		m.t.Errorf("%s was not admitted within %v", target, within)
	}
}

func TestAttemptsThatStartFollowTheConnections(t *testing.T) {
	for name, tt := range map[string]struct {
		attempt
		clients, idle, want int64
	}{
		"a connection each":   {attempt: attempt{conns: 1}, want: 701},
		"a shared connection": {want: 1200},
		"slow lookups":        {attempt: attempt{conns: 1, dial: time.Second}, want: 364},
		"idle connections":    {attempt: attempt{conns: 1}, idle: 700, want: 700},
		"clients have it all": {attempt: attempt{conns: 1}, clients: 800, want: 13},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, m *machine) {
				m.busy.Store(tt.clients)
				m.idle.Store(tt.idle)
				tt.respond = 20 * time.Second
				m.start(1200, tt.attempt)
				time.Sleep(pollInterval + time.Millisecond)
				if got := m.started.Load(); got < tt.want-2 || got > tt.want+2 {
					t.Errorf("%d attempts have started, want about %d", got, tt.want)
				}
			})
		})
	}
}

func TestNewTargetPassesSlowOnes(t *testing.T) {
	run(t, func(_ *testing.T, m *machine) {
		m.start(1200, attempt{target: "slow", conns: 1, respond: 5 * time.Minute})
		m.wantAdmitted("right behind", time.Second)
		time.Sleep(time.Minute)
		m.wantAdmitted("later", time.Second)
		m.wantAdmitted("later", 0)
	})
}

func TestBusyQuickTargetStarvesNoOther(t *testing.T) {
	run(t, func(_ *testing.T, m *machine) {
		m.wantAdmitted("quick", 0)
		for range 40 {
			m.start(100, attempt{target: "quick", conns: 1, respond: 5 * time.Second})
			time.Sleep(time.Millisecond)
		}
		m.wantAdmitted("other", 6*time.Second)
	})
}
