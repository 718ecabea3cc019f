package answers_test

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// pair starts a cluster, and connects a user through entry to a session of owner.
func (w *world) pair(edit ...func(*node.Config)) (entry, owner *nodetest.Node, u *user) {
	edit = append(edit, func(c *node.Config) {
		c.Cluster.Enabled, c.Cluster.SelfID, c.Cluster.SelfAddr = true, c.NodeID, "http://"+c.NodeID+".test"
		c.Cluster.Members, c.Cluster.PeerSecret = []string{"a=http://a.test", "b=http://b.test"}, []string{"a secret of the two nodes"}
	})
	entry, owner = w.node("a", edit...), w.node("b", edit...)
	time.Sleep(10 * time.Second)
	members, session := []cluster.Member{{ID: "a", State: cluster.Active}, {ID: "b", State: cluster.Active}}, "s"
	for cluster.Rank(members, session)[0].ID != "b" {
		session += "s"
	}
	return entry, owner, w.user(session).connect()
}

func TestRollingRestartCutsNoAnswer(t *testing.T) {
	run(t, func(t *testing.T, w *world) {
		entry, owner, u := w.pair()
		u.ask(300, 200*time.Millisecond)
		entry.Stop()
		entry.Start()
		time.Sleep(5 * time.Second)
		w.removed.Store("b.test")
		start := time.Now()
		owner.Leave()
		time.Sleep(time.Second)
		u.ask(0, 0) // during the grace
		time.Sleep(30 * time.Second)
		u.ask(0, 0)
		if got, asked := u.got.all(), w.questions.all(); len(got) < 200 || len(asked) != 3 {
			t.Errorf("during the shutdown, the client has %d tokens and the backend the questions %v", len(got), asked)
		}
		if took := owner.Left(start); took > 65*time.Second {
			t.Errorf("the shutdown took %v", took)
		}
		owner.Start()
		u.ask(1, 0)
		time.Sleep(10 * time.Second)
		u.expect(tokens(300, "server_draining", "0")...)
	})
}

func TestShutdownWaitsOnlyForAnAnswerThatAPeerCanDeliver(t *testing.T) {
	const s = time.Second
	for name, c := range map[string]struct {
		tokens, timeout, limit int
		alone                  bool
		interval               time.Duration
		age, least, most       time.Duration
	}{
		"complete answer":  {tokens: 1, timeout: 30, age: 10 * s, least: 5 * s, most: 7 * s},
		"no answer yet":    {timeout: 30, least: 28 * s, most: 30 * s},
		"only ticks":       {tokens: 999, timeout: 30, age: 120 * s, least: 5 * s, most: 7 * s},
		"subscribed feed":  {tokens: 999, timeout: 30, age: 100 * s, least: 15 * s, most: 25 * s},
		"no peer":          {tokens: 999, timeout: 30, alone: true, age: 10 * s, least: 5 * s, most: 7 * s},
		"endless answer":   {tokens: 999, interval: 400 * time.Millisecond, timeout: 30, least: 290 * s, most: 300 * s},
		"limited wait":     {tokens: 999, timeout: 30, limit: 15, least: 15 * s, most: 17 * s},
		"shutdown timeout": {tokens: 999, timeout: 40, least: 25 * s, most: 32 * s},
	} {
		t.Run(name, func(t *testing.T) {
			if testing.Short() && c.least > time.Minute {
				t.Skip("simulates five minutes of a cluster")
			}
			run(t, func(t *testing.T, w *world) {
				entry, owner, u := w.pair(func(cfg *node.Config) {
					cfg.ShutdownTimeoutSeconds, cfg.WebSocket.DrainAnswerSeconds = c.timeout, c.limit
				})
				u.ask(c.tokens, cmp.Or(c.interval, 3*s))
				if c.alone {
					entry.Stop()
				}
				time.Sleep(c.age)
				if took := owner.Stop(); took < c.least || took > c.most {
					t.Errorf("the shutdown took %v, want %v to %v", took, c.least, c.most)
				}
				if named := strings.Contains(strings.Join(owner.Log(), ""), "shorten the wait"); named != (c.least > time.Minute) {
					t.Errorf("the log names the setting: %v", named)
				}
				time.Sleep(time.Second) // the marker may still be on its way
				if got := u.got.all(); !c.alone && !slices.Contains(got, "server_draining") {
					t.Errorf("got no marker: %v", got)
				}
			})
		})
	}
}
