package replication_test

import "testing"

const peerSecret = "AQUIFER_PEER_SECRET=0123456789abcdef"

// unfinished returns the number of copies with work left that are in a node's name.
func (w *world) unfinished(node string) int64 {
	return w.number("ZCOUNT", prefix+"held:"+node, "0", "0") + w.number("ZCOUNT", prefix+"inbox:"+node, "0", "0")
}

func (m *member) takeOver(node string) (moved int) {
	m.w.t.Helper()
	m.w.until(node+" is taken over", func() (ok bool) {
		got, err := m.TakeOver(m.w.t.Context(), node)
		moved = got.Jobs
		return err == nil
	})
	return moved
}

func TestHandoffLeavesNoCopyForAMemberThatHasChangedItsGroup(t *testing.T) {
	w := newWorld(t)
	nodes := w.startCluster([]string{"a", "b"}, map[string]string{"a": peerSecret, "b": peerSecret})
	a, b := nodes["a"], nodes["b"]
	b.stop()
	b.run("AQUIFER_REPLICATION_GROUP=other", "AQUIFER_SHUTDOWN_TIMEOUT_SECONDS=1")
	w.until("b is ready", func() bool { return b.Ready(t.Context()) == nil })
	for _, user := range []string{"ada", "bob", "cy", "dee", "eve", "fay", "gus", "hal"} {
		j := w.job(user, user)
		j.DelayMS = 3_600_000
		a.submit(j, "replicated")
	}
	if w.unfinished("a") == 0 {
		t.Fatal("a owns none of the users")
	}
	a.stop()
	if got, left := b.backlog(), w.unfinished("a")+w.unfinished("b"); got != 8 || left != 0 {
		t.Errorf("b has %d jobs, and the old group %d copies; want 8 and 0", got, left)
	}
}

func TestTakeoverGivesNoCopyToAMemberWithoutALease(t *testing.T) {
	w := newWorld(t)
	nodes := w.startCluster([]string{"a", "b", "c"}, nil)
	a, b, c := nodes["a"], nodes["b"], nodes["c"]
	a.pause()
	ids := a.submitOwned(20)
	a.die()
	// Member c looks as it does just after a stop: its last renewal is recent, and its lease is released.
	c.cable.cut()
	w.Do("HDEL", prefix+"lease:c", "token")
	w.Do("ZADD", prefix+"nodes", "9999999999999", "c")
	if moved := b.takeOver("a"); moved != len(ids) || w.unfinished("c") != 0 {
		t.Errorf("%d jobs have moved, %d of them to c", moved, w.unfinished("c"))
	}
}

func TestOlderSnapshotRevivesNoExpiredJobOfAClearedNode(t *testing.T) {
	for name, crash := range map[string]bool{"retired": false, "taken over": true} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			env := "AQUIFER_COMPLETED_TTL_SECONDS=1 AQUIFER_TAKEOVER_SECONDS=2 "
			if !crash {
				env += peerSecret // for the handoff
			}
			nodes := w.startCluster([]string{"a", "b"}, map[string]string{"a": env, "b": env})
			a, b := nodes["a"], nodes["b"]
			a.pause()
			ids := a.submitOwned(10)
			w.Do("SAVE")
			saved := w.number("ZSCORE", prefix+"nodes", "a")
			a.resume()
			w.awaitWebhooks(len(ids))
			w.until("a has copied the outcomes and renewed its lease", func() bool {
				return w.unfinished("a") == 0 && w.number("ZSCORE", prefix+"nodes", "a") > saved
			})
			if crash {
				a.die()
			} else {
				a.stop()
			}
			w.until("a is cleared", func() bool { return b.log.has("node has no work left in valkey") })
			for _, id := range ids {
				w.until("a job has expired", func() bool { _, err := b.Get(t.Context(), id); return err != nil && w.field(id, "holder") == "" })
			}

			w.Kill()
			w.Restart()
			w.until("a is taken over", func() bool {
				return w.number("EXISTS", prefix+"lease:a") == 0 && w.unfinished("a")+w.unfinished("b") == 0
			})
			w.checkSentOnce(len(ids))
		})
	}
}
