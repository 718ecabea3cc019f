package keylookup

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// submit looks up a key, stores its job if the key is free, and checks the outcome and that it took at most limit.
func (n *testNode) submit(r job.Request, want string, limit time.Duration) {
	n.t.Helper()
	start := time.Now()
	found, done, err := n.service.Load().Find(n.t.Context(), &r)
	defer done()
	got := "accepted"
	switch {
	case errors.Is(err, intake.ErrKeyUnknown):
		got = "unknown"
	case err != nil:
		got = err.Error()
	case found != nil:
		got = "duplicate"
	default:
		n.add(r)
	}
	if took := time.Since(start); got != want || took > limit {
		n.t.Errorf("%s/%s at %s: %s after %v, want %s within %v", r.UserID, r.KeyName, n.id, got, took, want, limit)
	}
}

func TestHungPeerAffectsOnlyItsTenants(t *testing.T) {
	held := keyOf("ada", "1")
	for name, give := range map[string]func(a, b *testNode){
		"accepted": func(_, b *testNode) { b.submit(held, "accepted", 0) },
		"adopted": func(_, b *testNode) {
			b.service.Load().Announce(t.Context(), []store.Handed{{Job: &job.Job{Request: held}}})
			b.add(held)
		},
		"holder restarted": func(_, b *testNode) { b.add(held); b.restart() },
		"asker restarted":  func(a, b *testNode) { b.submit(held, "accepted", 0); a.restart() },
		"rescanned":        func(_, b *testNode) { b.submit(held, "accepted", 0); time.Sleep(5 * minScanPause) },
		"announcement lost": func(a, b *testNode) {
			a.hang()
			b.submit(held, "accepted", announceTimeout)
			a.resume()
			time.Sleep(probeInterval)
		},
	} {
		t.Run(name, func(t *testing.T) {
			pair(t, func(_ *testing.T, a, b *testNode) {
				give(a, b)
				b.hang()
				a.submit(keyOf("bob", "1"), "accepted", announceTimeout)
				a.submit(held, "unknown", lookupTimeout)
				a.submit(keyOf("ada", "2"), "unknown", 0)
				a.submit(keyOf("eve", "1"), "accepted", 0)
				time.Sleep(maxSilence / 2)
				a.submit(held, "unknown", 0)
				a.submit(keyOf("bob", "2"), "accepted", 0)
				b.resume()
				time.Sleep(lookupTimeout + retryInterval)
				a.submit(held, "duplicate", 0)
				b.submit(keyOf("eve", "1"), "duplicate", 0)
			})
		})
	}
}

// The peer's requests can reach the node again before the node's own probe has shown which tenants the peer has gained.
func TestNodeThatHadNoSocketsFindsATenantThatItMissed(t *testing.T) {
	held := keyOf("ada", "1")
	for _, delay := range []time.Duration{0, 2 * announceTimeout} {
		pair(t, func(_ *testing.T, a, b *testNode) {
			a.noSockets.Store(true)
			a.hang()
			b.submit(held, "accepted", announceTimeout)
			time.Sleep(2 * copyTTL)

			a.resume()
			time.Sleep(lookupTimeout + retryInterval) // for b's next probe
			a.noSockets.Store(false)
			b.delay.Store(int64(delay))
			a.submit(held, "unknown", 0)

			time.Sleep(retryInterval + delay)
			a.submit(held, "duplicate", delay)
			a.submit(keyOf("bob", "1"), "accepted", announceTimeout)
		})
	}
}

func TestNodeWithoutSocketsAcceptsKeysWhileItGetsAnnouncements(t *testing.T) {
	pair(t, func(_ *testing.T, a, b *testNode) {
		a.noSockets.Store(true)
		b.submit(keyOf("ada", "1"), "accepted", 0)
		time.Sleep(2 * copyTTL)
		a.submit(keyOf("ada", "1"), "unknown", 0)
		a.submit(keyOf("bob", "1"), "accepted", 0)
	})
}

func TestSharedKeyIsATenantOfItsOwn(t *testing.T) {
	shared := func(user, name string) job.Request {
		return job.Request{UserID: user, KeyName: name, Scope: job.ScopeShared}
	}
	pair(t, func(_ *testing.T, a, b *testNode) {
		b.submit(shared("ada", "1"), "accepted", 0)
		b.restart()
		b.hang()
		a.submit(shared("ada", "2"), "accepted", announceTimeout)
		a.submit(shared("bob", "1"), "unknown", lookupTimeout)
	})
}

func TestFailingPeerIsGivenUp(t *testing.T) {
	for name, fail := range map[string]func(*testNode){"hung": (*testNode).hang, "unreadable": func(n *testNode) { n.unreadable.Store(true) }} {
		t.Run(name, func(t *testing.T) {
			pair(t, func(_ *testing.T, a, b *testNode) {
				b.submit(keyOf("ada", "1"), "accepted", 0)
				fail(b)
				time.Sleep(maxSilence)
				a.submit(keyOf("ada", "2"), "unknown", 0)
				time.Sleep(3 * lookupTimeout)
				a.submit(keyOf("ada", "2"), "accepted", 0)
			})
		})
	}
}

func TestPeerThatRefusesConnectionsIsSkippedUntilItReturns(t *testing.T) {
	pair(t, func(_ *testing.T, a, b *testNode) {
		b.submit(keyOf("ada", "1"), "accepted", 0)
		b.stop()
		a.submit(keyOf("ada", "2"), "accepted", 0)
		b.start()
		time.Sleep(time.Millisecond)
		a.submit(keyOf("ada", "1"), "duplicate", 0)
	})
}

func TestLookupsResumeAsSoonAsAPeerIsNotSilent(t *testing.T) {
	pair(t, func(_ *testing.T, a, b *testNode) {
		b.submit(keyOf("ada", "1"), "accepted", 0)
		b.blocked.Store(true)
		a.submit(keyOf("ada", "1"), "unknown", 0)
		time.Sleep(time.Second)
		b.blocked.Store(false)
		a.submit(keyOf("ada", "1"), "duplicate", 0)
	})
}

func TestPeerThatCallsButCannotBeCalledIsGivenUp(t *testing.T) {
	pair(t, func(_ *testing.T, a, b *testNode) {
		b.submit(keyOf("ada", "held"), "accepted", 0)
		b.blocked.Store(true)
		time.Sleep(maxMissedDials*lookupTimeout + probeInterval)
		for i := range 30 {
			a.submit(keyOf("ada", fmt.Sprint(i)), "accepted", 0)
			time.Sleep(time.Second)
		}
		b.blocked.Store(false)
		time.Sleep(lookupTimeout + probeInterval)
		b.blocked.Store(true)
		a.submit(keyOf("ada", "held"), "unknown", 0)
	})
}

func TestSlowPeerIsNeverGivenUp(t *testing.T) {
	pair(t, func(_ *testing.T, a, b *testNode) {
		b.submit(keyOf("ada", "1"), "accepted", 0)
		b.delay.Store(int64(4 * time.Second))
		for i := range 50 {
			a.submit(keyOf("ada", "1"), "duplicate", 4*time.Second)
			a.submit(keyOf(fmt.Sprint("user-", i), "1"), "accepted", announceTimeout)
		}
	})
}

// A node that was suspended has missed its peer's announcements, and must not rely on its copy.
func TestExpiredCopySavesNoLookup(t *testing.T) {
	pair(t, func(_ *testing.T, a, b *testNode) {
		a.submit(keyOf("ada", "1"), "accepted", 0)
		b.add(keyOf("ada", "2"))
		p := a.service.Load().members().byID["b"]
		p.mu.Lock()
		p.validUntil = time.Now().Add(-time.Second)
		p.mu.Unlock()
		a.submit(keyOf("ada", "2"), "duplicate", 0)
	})
}

func TestTenantLeavesTheSummaryWithItsJobs(t *testing.T) {
	pair(t, func(_ *testing.T, a, b *testNode) {
		b.submit(keyOf("ada", "1"), "accepted", 0)
		b.expireAll()
		time.Sleep(2*minScanPause + probeInterval)
		b.hang()
		a.submit(keyOf("ada", "1"), "accepted", announceTimeout)
	})
}

func TestTenantCostsOneLookup(t *testing.T) {
	pair(t, func(t *testing.T, a, b *testNode) {
		for i := range 20 {
			a.submit(keyOf("ada", fmt.Sprint(i)), "accepted", 0)
			time.Sleep(20 * time.Second)
		}
		if got := b.lookups.Load(); got != 1 {
			t.Errorf("%d lookups", got)
		}
	})
}

func TestSummaryOfManyTenants(t *testing.T) {
	const tenants = 100_000
	pair(t, func(t *testing.T, a, b *testNode) {
		for i := range tenants / 2 {
			b.add(keyOf(fmt.Sprint("held-", i), "1"))
		}
		b.restart()
		for i := tenants / 2; i < tenants; i++ { // more than an update can list
			b.service.Load().summary.add(tenantOf(job.Key{Scope: job.ScopeUser, UserID: fmt.Sprint("held-", i)}))
		}
		time.Sleep(probeInterval)
		count := func(prefix string) (n int) {
			for i := range tenants {
				if a.service.Load().members().byID["b"].canHold(tenantOf(job.Key{Scope: job.ScopeUser, UserID: fmt.Sprint(prefix, i)})) {
					n++
				}
			}
			return n
		}
		if held, others := count("held-"), count("other-"); held != tenants || others > tenants/500 {
			t.Errorf("the copy has %d of the peer's tenants, and %d others", held, others)
		}
	})
}

func TestSlowPeerThatGetsTheTenantDuringALookupIsAwaited(t *testing.T) {
	pair(t, func(t *testing.T, a, b *testNode) {
		held := keyOf("ada", "1")
		b.delay.Store(int64(2 * announceTimeout))
		time.AfterFunc(announceTimeout/2, func() {
			b.service.Load().Announce(t.Context(), []store.Handed{{Job: &job.Job{Request: held}}})
			b.add(held)
		})
		a.submit(held, "duplicate", lookupTimeout)
	})
}

func TestRerunOutranksACopyOfItsOriginalOnAnotherPeer(t *testing.T) {
	group(t, 3, func(t *testing.T, nodes []*testNode) {
		a, b, c := nodes[0], nodes[1], nodes[2]
		payment := keyOf("ada", "payment")
		c.submit(keyOf("ada", "earlier"), "accepted", 0)
		b.submit(payment, "accepted", 0)
		c.add(payment)
		c.mu.Lock()
		rerun := c.jobs[1]
		rerun.Inherited.From = 1
		c.mu.Unlock()
		c.delay.Store(int64(time.Millisecond)) // the original's node responds first
		found, done, err := a.service.Load().Find(t.Context(), &payment)
		defer done()
		if err != nil || found == nil || found.ID != rerun.ID {
			t.Errorf("got %+v, %v; want %s", found, err, rerun.ID)
		}
	})
}
