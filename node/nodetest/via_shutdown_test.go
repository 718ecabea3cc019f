package nodetest_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// checkShutdownBehindAStream stops n while the stage's node relays a stream of about 20 s, which must arrive whole. It returns a
// request that the stage's node got meanwhile, and the rest of the shutdown's duration at that time.
func checkShutdownBehindAStream(t *testing.T, s *stage, n *nodetest.Node) (late *viaCall, left time.Duration) {
	t.Helper()
	raw := "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 200\r\n\r\n" + strings.Repeat("x", 200)
	s.target.Reply(nodetest.Raw(raw).Trickle(20*time.Second/time.Duration(len(raw))), nodetest.Text("done"))
	stream, stopped := s.startVia(), make(chan time.Time)
	go func() { n.Stop(); stopped <- time.Now() }()
	time.Sleep(5 * time.Second)
	late = s.startVia().wait()
	rejected := time.Now()
	if stream.want(t, 200, strings.Repeat("x", 200)); stream.took < 19*time.Second {
		t.Errorf("the stream took only %v", stream.took)
	}
	return late, (<-stopped).Sub(rejected)
}

func TestViaShutdownRejectsACallWhenOnlyTheRestartIsLeft(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		late, left := checkShutdownBehindAStream(t, s, s.node)
		if wait := late.want(t, 503, "draining").header.Get("Retry-After"); wait != "5" || left > time.Second {
			t.Errorf("Retry-After is %s, and the node stopped after %v", wait, left)
		}
	}, route(0))
}

func TestViaShutdownFinishesAForwardedStream(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		r.enterBesideOwner()
		late, _ := checkShutdownBehindAStream(t, r.stage, r.node)
		late.want(t, 200, "done")
	}, route(0))
}

func TestViaShutdownOfTheOwnerFinishesItsStream(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		late, _ := checkShutdownBehindAStream(t, r.stage, r.enterBesideOwner())
		late.want(t, 200, "done")
	}, route(0))
}

func TestRollingRestartLosesNoCall(t *testing.T) {
	runPooled(t, func(t *testing.T, r *testCluster, _ *nodetest.Node) {
		r.target.Reply(nodetest.Text("done").Late(time.Minute))
		for _, n := range r.nodes {
			r.node = n
			calls := append(r.startSpread(2*poolSlots), r.startVia("Idempotency-Key", n.Name))
			time.Sleep(3 * time.Second)
			n.Stop()
			n.Start()
			wantAllServed(t, calls)
			time.Sleep(10 * time.Second)
		}
		r.wantTargetRequests(1 + 3*(2*poolSlots+1))
		if most := r.target.MostOpen(); most > poolSlots {
			t.Errorf("the backend had %d calls in flight", most)
		}
	})
}

func TestShutdownHandsOffJobsBeforeItsCallsEnd(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		owner := r.enterBesideOwner()
		finished := r.submitAt(owner, r.submission(labelled("anonymous", 0)))
		r.idle()
		r.target.Reply(nodetest.Hang(), nodetest.Hang(), nodetest.Text("done"))
		call := r.startVia()
		running, waiting := r.submitAt(owner, r.submission(labelled("anonymous", 1))), r.submitAt(owner, r.submission(labelled("anonymous", 2)))
		time.Sleep(time.Second)
		owner.Leave()
		time.Sleep(20 * time.Second)
		owner.Kill(nodetest.ProcessDeath)
		if call.want(t, 504, ""); call.took < 20*time.Second {
			t.Errorf("the call ended after %v", call.took)
		}
		for _, id := range []string{finished, running, waiting} {
			if j := r.settled(id); j.Status != "completed" {
				t.Errorf("job %s is %s", id, j.Status)
			}
		}
	}, route(0), takes(100, 2))
}

func TestShutdownLimitsTheTimeOfCalls(t *testing.T) {
	for name, c := range map[string]struct {
		edit      func(*node.Config)
		peerStops bool
		want      time.Duration
	}{
		"active peer":    {want: 5 * time.Minute},
		"no peer secret": {edit: func(c *node.Config) { c.Cluster.PeerSecret = nil }, want: 5 * time.Minute},
		"timeout is set": {edit: func(c *node.Config) { c.ShutdownTimeoutSeconds = 15 }, want: 9 * time.Second},
		"last node":      {peerStops: true, want: 22 * time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
				for _, n := range r.nodes {
					if n.Stop(); c.edit != nil {
						n.Configure(c.edit)
					}
					n.Start()
				}
				time.Sleep(time.Minute)
				owner := r.enterBesideOwner()
				if c.peerStops {
					r.node.Stop()
				}
				r.node = owner
				r.target.Reply(nodetest.Hang())
				call := r.startVia()
				time.Sleep(3 * time.Second)
				if took := owner.Stop(); took < c.want || took > c.want+5*time.Second || call.wait().status == 200 {
					t.Errorf("the shutdown took %v, and the call got %d", took, call.wait().status)
				}
				countsCut := func(line string) bool {
					return strings.Contains(line, "cuts calls") && strings.Contains(line, "calls=1")
				}
				if !slices.ContainsFunc(owner.Log(), countsCut) {
					t.Errorf("the log does not count the call: %v", owner.Log())
				}
			}, route(0), func(c *node.Config) { c.Targets.Default.Timeout = time.Hour })
		})
	}
}

func TestShutdownEndsAlthoughClientsKeepCalling(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		r.target.Reply(nodetest.Text("done").Late(3 * time.Second))
		calls, start := r.startCalls(1), time.Now()
		r.node.Leave()
		for range 9 {
			time.Sleep(time.Second)
			calls = append(calls, r.startVia())
		}
		time.Sleep(2 * time.Second)
		if late := r.startVia().want(t, 503, "draining"); late.took > 100*time.Millisecond {
			t.Errorf("a call that a peer could serve was held for %v", late.took)
		}
		wantAllServed(t, calls)
		if took := r.node.Left(start); took > 14*time.Second {
			t.Errorf("the shutdown took %v", took)
		}
	}, route(0))
}

func TestRetryAfterCoversTheNodesEarlierRestarts(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Text("done").Late(time.Second))
		for _, c := range []struct {
			want string
			down time.Duration
		}{{"5", 3 * time.Second}, {"5", 15 * time.Second}, {"23", time.Hour}, {"23", 0}} {
			calls := s.startCalls(2)
			s.node.Stop()
			if got := calls[1].want(t, 503, "draining").header.Get("Retry-After"); got != c.want {
				t.Errorf("Retry-After is %s, want %s", got, c.want)
			}
			time.Sleep(c.down)
			s.node.Start()
		}
	}, route(0), takes(100, 1))
}

func TestStoreWithoutRestartTimesExpectsASlowRestart(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.node.Kill(nodetest.ProcessDeath)
		s.node.Start()
		if late, _ := checkShutdownBehindAStream(t, s, s.node); late.header.Get("Retry-After") != "30" {
			t.Errorf("got %v", late.header)
		}
	}, route(0))
}

func hourLongAttempts(c *node.Config) { c.Targets.Default.Timeout = time.Hour }

func TestRepeatsJoinTheirCallThroughoutADrain(t *testing.T) {
	for name, c := range map[string]struct {
		provider string
		nodes    int
		length   time.Duration
		headers  []string
	}{
		"resume_for":        {"static", 3, 4 * time.Minute, nil},
		"resume_for gossip": {"gossip", 2, time.Minute, nil},
		"resume_for alone":  {"static", 1, 20 * time.Second, nil},
		"key":               {"static", 3, 4 * time.Minute, []string{"Idempotency-Key", "k"}},
		"key alone":         {"static", 1, 20 * time.Second, []string{"Idempotency-Key", "k"}},
	} {
		t.Run(name, func(t *testing.T) {
			runCluster(t, c.provider, c.nodes, func(t *testing.T, r *testCluster) {
				time.Sleep(10 * time.Second)
				owner, start := r.enterBesideOwner(), time.Now()
				r.target.Reply(nodetest.Text("first").Late(c.length), nodetest.Text("second"))
				r.abandon(c.headers...)
				owner.Leave()
				const tries = 8
				for i := range tries {
					r.node = r.nodes[i%c.nodes]
					retry := r.retryVia(c.headers...)
					time.Sleep((c.length-3*time.Second)/tries - time.Second)
					if retry.hangUp(); retry.wait().status != 0 {
						t.Errorf("retry %d got %d %s", i, retry.status, retry.body)
					}
					time.Sleep(time.Second)
				}
				if c.headers == nil {
					time.Sleep(3 * time.Second) // the call ends between two tries
				}
				r.retryVia(c.headers...).wantBody(t, "first")
				owner.Left(start)
				r.wantTargetRequests(2)
			}, resumeFor(time.Minute), hourLongAttempts)
		})
	}
}

func TestRetryWithoutAnOrphanPassesADrainingNode(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		owner, start := r.enterBesideOwner(), time.Now()
		r.target.Reply(nodetest.Text("first").Late(20*time.Second), nodetest.Text("other"))
		first := r.startVia()
		owner.Leave()
		time.Sleep(5 * time.Second)
		for _, r.node = range r.nodes {
			r.retryVia().wantBody(t, "other")
		}
		first.wantBody(t, "first")
		owner.Left(start)
	}, resumeFor(time.Minute))
}

func TestClusterThatStopsAsAWholeEndsWithItsCalls(t *testing.T) {
	runCluster(t, "static", 3, func(t *testing.T, r *testCluster) {
		r.node = r.enterBesideOwner()
		r.target.Reply(nodetest.Text("done").Late(40 * time.Second))
		call, start := r.startVia(), time.Now()
		r.startVia("Prefer", "respond-async").want(t, 202, "") // waits, and stays on disk
		for _, n := range r.nodes {
			n.KeepsWork = true
			n.Leave()
		}
		for _, n := range r.nodes {
			if took := n.Left(start); took > 41*time.Second {
				t.Errorf("%s stopped after %v", n.Name, took)
			}
		}
		call.want(t, 200, "done")
		for _, n := range r.nodes { // the job may have been offered to a peer just before that one stopped
			n.Start()
		}
		time.Sleep(time.Minute)
		r.wantTargetRequests(3)
	}, route(0), takes(100, 1), hourLongAttempts)
}

func TestNodeThatJoinsLeavesItsSlotsToTheCallsInFlight(t *testing.T) {
	for _, provider := range []string{"static", "gossip"} {
		for _, size := range []int{2, 3} {
			t.Run(fmt.Sprint(provider, "/", size), func(t *testing.T) {
				runCluster(t, provider, size, func(t *testing.T, r *testCluster) {
					time.Sleep(10 * time.Second) // until the nodes have counted each other
					restarted := r.enterBesideOwner()
					restarted.Stop()
					time.Sleep(10 * time.Second)
					owner := r.named(servedBy(t, r.startSpread(1)) + ".test")
					r.target.Reply(nodetest.Text("done").Late(time.Minute))
					calls := r.startSpread(2 * poolSlots)
					time.Sleep(5 * time.Second)
					restarted.Start()
					r.Until(time.Minute, "the node is ready", func() bool { return restarted.Client().Ready(t.Context()) == nil })
					owner.Stop()
					wantAllServed(t, calls)
					if most := r.target.MostOpen(); most != poolSlots {
						t.Errorf("the backend had %d calls in flight", most)
					}
				}, pooledRoute)
			})
		}
	}
}

// With Valkey, a node may learn of a peer only from the heartbeat that announces its own shutdown.
func TestShutdownGivesCallsMoreTimeIfItFindsAPeerLate(t *testing.T) {
	runCluster(t, "static", 2, func(t *testing.T, r *testCluster) {
		owner := r.enterBesideOwner()
		peer := r.node
		peer.Stop()
		time.Sleep(10 * time.Second)
		r.node = owner
		r.target.Reply(nodetest.Text("done").Late(time.Minute))
		call, start := r.startVia(), time.Now()
		time.Sleep(time.Second)
		owner.Leave()
		time.Sleep(100 * time.Millisecond)
		peer.Start()
		call.want(t, 200, "done")
		owner.Left(start)
	}, pooledRoute, func(c *node.Config) { c.ShutdownQuiesceMS = 500 })
}

func TestShutdownFindsAPeerThatRestartedBetweenTwoProbes(t *testing.T) {
	for _, provider := range []string{"static", "gossip"} {
		t.Run(provider, func(t *testing.T) {
			runCluster(t, provider, 2, func(t *testing.T, r *testCluster) {
				time.Sleep(10 * time.Second) // until the nodes have counted each other
				owner := r.enterBesideOwner()
				peer := r.node
				r.target.Reply(nodetest.Text("done").Late(time.Minute))
				relayed, start := r.startVia(), time.Now()
				time.Sleep(time.Second)
				peer.Leave()
				time.Sleep(50 * time.Second)
				r.node = owner
				own := r.startVia()
				peer.Left(start)
				peer.Start()
				r.Until(time.Minute, "the node is ready", func() bool { return peer.Client().Ready(t.Context()) == nil })
				owner.Stop()
				wantAllServed(t, []*viaCall{relayed, own})
			}, pooledRoute, func(c *node.Config) { c.ShutdownQuiesceMS = 500 })
		})
	}
}
