package models_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// checkShutdownBehindAStream stops n while the stage's node relays a stream of about 20 s, which must arrive whole. It returns a
// request that the stage's node got meanwhile, and the rest of the shutdown's duration at that time.
func checkShutdownBehindAStream(t *testing.T, s *fixture.Stage, n *nodetest.Node) (late *fixture.ViaCall, left time.Duration) {
	t.Helper()
	raw := "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: 200\r\n\r\n" + strings.Repeat("x", 200)
	s.Target.Reply(nodetest.Raw(raw).Trickle(20*time.Second/time.Duration(len(raw))), nodetest.Text("done"))
	stream, stopped := s.StartVia(), make(chan time.Time)
	go func() { n.Stop(); stopped <- time.Now() }()
	time.Sleep(5 * time.Second)
	late = s.StartVia().Wait()
	rejected := time.Now()
	if stream.Want(t, 200, strings.Repeat("x", 200)); stream.Took < 19*time.Second {
		t.Errorf("the stream took only %v", stream.Took)
	}
	return late, (<-stopped).Sub(rejected)
}

func TestViaShutdownRejectsACallWhenOnlyTheRestartIsLeft(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		late, left := checkShutdownBehindAStream(t, s, s.Node)
		if wait := late.Want(t, 503, "draining").Header.Get("Retry-After"); wait != "5" || left > time.Second {
			t.Errorf("Retry-After is %s, and the node stopped after %v", wait, left)
		}
	}, fixture.Route(0))
}

func TestViaShutdownFinishesAForwardedStream(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.EnterBesideOwner()
		late, _ := checkShutdownBehindAStream(t, r.Stage, r.Node)
		late.Want(t, 200, "done")
	}, fixture.Route(0))
}

func TestViaShutdownOfTheOwnerFinishesItsStream(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		late, _ := checkShutdownBehindAStream(t, r.Stage, r.EnterBesideOwner())
		late.Want(t, 200, "done")
	}, fixture.Route(0))
}

func TestRollingRestartLosesNoCall(t *testing.T) {
	fixture.RunPooled(t, func(t *testing.T, r *fixture.Cluster, _ *nodetest.Node) {
		r.Target.Reply(nodetest.Text("done").Late(time.Minute))
		for _, n := range r.Nodes {
			r.Node = n
			calls := append(r.StartSpread(2*fixture.PoolSlots), r.StartVia("Idempotency-Key", n.Name))
			time.Sleep(3 * time.Second)
			n.Stop()
			n.Start()
			fixture.WantAllServed(t, calls)
			time.Sleep(10 * time.Second)
		}
		r.WantTargetRequests(1 + 3*(2*fixture.PoolSlots+1))
		if most := r.Target.MostOpen(); most > fixture.PoolSlots {
			t.Errorf("the backend had %d calls in flight", most)
		}
	})
}

func TestShutdownHandsOffJobsBeforeItsCallsEnd(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		owner := r.EnterBesideOwner()
		finished := r.SubmitAt(owner, r.Submission(fixture.Labelled("anonymous", 0)))
		r.Idle()
		r.Target.Reply(nodetest.Hang(), nodetest.Hang(), nodetest.Text("done"))
		call := r.StartVia()
		running, waiting := r.SubmitAt(owner, r.Submission(fixture.Labelled("anonymous", 1))), r.SubmitAt(owner, r.Submission(fixture.Labelled("anonymous", 2)))
		time.Sleep(time.Second)
		owner.Leave()
		time.Sleep(20 * time.Second)
		owner.Kill(nodetest.ProcessDeath)
		if call.Want(t, 504, ""); call.Took < 20*time.Second {
			t.Errorf("the call ended after %v", call.Took)
		}
		for _, id := range []string{finished, running, waiting} {
			if j := r.Settled(id); j.Status != "completed" {
				t.Errorf("job %s is %s", id, j.Status)
			}
		}
	}, fixture.Route(0), fixture.Takes(100, 2))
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
			fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
				for _, n := range r.Nodes {
					if n.Stop(); c.edit != nil {
						n.Configure(c.edit)
					}
					n.Start()
				}
				time.Sleep(time.Minute)
				owner := r.EnterBesideOwner()
				if c.peerStops {
					r.Node.Stop()
				}
				r.Node = owner
				r.Target.Reply(nodetest.Hang())
				call := r.StartVia()
				time.Sleep(3 * time.Second)
				if took := owner.Stop(); took < c.want || took > c.want+5*time.Second || call.Wait().Status == 200 {
					t.Errorf("the shutdown took %v, and the call got %d", took, call.Wait().Status)
				}
				countsCut := func(line string) bool {
					return strings.Contains(line, "cuts calls") && strings.Contains(line, "calls=1")
				}
				if !slices.ContainsFunc(owner.Log(), countsCut) {
					t.Errorf("the log does not count the call: %v", owner.Log())
				}
			}, fixture.Route(0), func(c *node.Config) { c.Targets.Default.Timeout = time.Hour })
		})
	}
}

func TestShutdownEndsAlthoughClientsKeepCalling(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		r.Target.Reply(nodetest.Text("done").Late(3 * time.Second))
		calls, start := r.StartCalls(1), time.Now()
		r.Node.Leave()
		for range 9 {
			time.Sleep(time.Second)
			calls = append(calls, r.StartVia())
		}
		time.Sleep(2 * time.Second)
		if late := r.StartVia().Want(t, 503, "draining"); late.Took > 100*time.Millisecond {
			t.Errorf("a call that a peer could serve was held for %v", late.Took)
		}
		fixture.WantAllServed(t, calls)
		if took := r.Node.Left(start); took > 14*time.Second {
			t.Errorf("the shutdown took %v", took)
		}
	}, fixture.Route(0))
}

func TestRetryAfterCoversTheNodesEarlierRestarts(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(time.Second))
		for _, c := range []struct {
			want string
			down time.Duration
		}{{"5", 3 * time.Second}, {"5", 15 * time.Second}, {"23", time.Hour}, {"23", 0}} {
			calls := s.StartCalls(2)
			s.Node.Stop()
			if got := calls[1].Want(t, 503, "draining").Header.Get("Retry-After"); got != c.want {
				t.Errorf("Retry-After is %s, want %s", got, c.want)
			}
			time.Sleep(c.down)
			s.Node.Start()
		}
	}, fixture.Route(0), fixture.Takes(100, 1))
}

func TestStoreWithoutRestartTimesExpectsASlowRestart(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.Kill(nodetest.ProcessDeath)
		s.Node.Start()
		if late, _ := checkShutdownBehindAStream(t, s, s.Node); late.Header.Get("Retry-After") != "30" {
			t.Errorf("got %v", late.Header)
		}
	}, fixture.Route(0))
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
			fixture.RunCluster(t, c.provider, c.nodes, func(t *testing.T, r *fixture.Cluster) {
				time.Sleep(10 * time.Second)
				owner, start := r.EnterBesideOwner(), time.Now()
				r.Target.Reply(nodetest.Text("first").Late(c.length), nodetest.Text("second"))
				r.Abandon(c.headers...)
				owner.Leave()
				const tries = 8
				for i := range tries {
					r.Node = r.Nodes[i%c.nodes]
					retry := r.RetryVia(c.headers...)
					time.Sleep((c.length-3*time.Second)/tries - time.Second)
					if retry.HangUp(); retry.Wait().Status != 0 {
						t.Errorf("retry %d got %d %s", i, retry.Status, retry.Body)
					}
					time.Sleep(time.Second)
				}
				if c.headers == nil {
					time.Sleep(3 * time.Second) // the call ends between two tries
				}
				r.RetryVia(c.headers...).WantBody(t, "first")
				owner.Left(start)
				r.WantTargetRequests(2)
			}, resumeFor(time.Minute), hourLongAttempts)
		})
	}
}

func TestRetryWithoutAnOrphanPassesADrainingNode(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		owner, start := r.EnterBesideOwner(), time.Now()
		r.Target.Reply(nodetest.Text("first").Late(20*time.Second), nodetest.Text("other"))
		first := r.StartVia()
		owner.Leave()
		time.Sleep(5 * time.Second)
		for _, r.Node = range r.Nodes {
			r.RetryVia().WantBody(t, "other")
		}
		first.WantBody(t, "first")
		owner.Left(start)
	}, resumeFor(time.Minute))
}

func TestClusterThatStopsAsAWholeEndsWithItsCalls(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		r.Node = r.EnterBesideOwner()
		r.Target.Reply(nodetest.Text("done").Late(40 * time.Second))
		call, start := r.StartVia(), time.Now()
		r.StartVia("Prefer", "respond-async").Want(t, 202, "") // waits, and stays on disk
		for _, n := range r.Nodes {
			n.KeepsWork = true
			n.Leave()
		}
		for _, n := range r.Nodes {
			if took := n.Left(start); took > 41*time.Second {
				t.Errorf("%s stopped after %v", n.Name, took)
			}
		}
		call.Want(t, 200, "done")
		for _, n := range r.Nodes { // the job may have been offered to a peer just before that one stopped
			n.Start()
		}
		time.Sleep(time.Minute)
		r.WantTargetRequests(3)
	}, fixture.Route(0), fixture.Takes(100, 1), hourLongAttempts)
}

func TestNodeThatJoinsLeavesItsSlotsToTheCallsInFlight(t *testing.T) {
	for _, provider := range []string{"static", "gossip"} {
		for _, size := range []int{2, 3} {
			t.Run(fmt.Sprint(provider, "/", size), func(t *testing.T) {
				fixture.RunCluster(t, provider, size, func(t *testing.T, r *fixture.Cluster) {
					time.Sleep(10 * time.Second) // until the nodes have counted each other
					restarted := r.EnterBesideOwner()
					restarted.Stop()
					time.Sleep(10 * time.Second)
					owner := r.Named(fixture.ServedBy(t, r.StartSpread(1)) + ".test")
					r.Target.Reply(nodetest.Text("done").Late(time.Minute))
					calls := r.StartSpread(2 * fixture.PoolSlots)
					time.Sleep(5 * time.Second)
					restarted.Start()
					r.Until(time.Minute, "the node is ready", func() bool { return restarted.Client().Ready(t.Context()) == nil })
					owner.Stop()
					fixture.WantAllServed(t, calls)
					if most := r.Target.MostOpen(); most != fixture.PoolSlots {
						t.Errorf("the backend had %d calls in flight", most)
					}
				}, fixture.PooledRoute)
			})
		}
	}
}

// With Valkey, a node may learn of a peer only from the heartbeat that announces its own shutdown.
func TestShutdownGivesCallsMoreTimeIfItFindsAPeerLate(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		owner := r.EnterBesideOwner()
		peer := r.Node
		peer.Stop()
		time.Sleep(10 * time.Second)
		r.Node = owner
		r.Target.Reply(nodetest.Text("done").Late(time.Minute))
		call, start := r.StartVia(), time.Now()
		time.Sleep(time.Second)
		owner.Leave()
		time.Sleep(100 * time.Millisecond)
		peer.Start()
		call.Want(t, 200, "done")
		owner.Left(start)
	}, fixture.PooledRoute, func(c *node.Config) { c.ShutdownQuiesceMS = 500 })
}

func TestShutdownFindsAPeerThatRestartedBetweenTwoProbes(t *testing.T) {
	for _, provider := range []string{"static", "gossip"} {
		t.Run(provider, func(t *testing.T) {
			fixture.RunCluster(t, provider, 2, func(t *testing.T, r *fixture.Cluster) {
				time.Sleep(10 * time.Second) // until the nodes have counted each other
				owner := r.EnterBesideOwner()
				peer := r.Node
				r.Target.Reply(nodetest.Text("done").Late(time.Minute))
				relayed, start := r.StartVia(), time.Now()
				time.Sleep(time.Second)
				peer.Leave()
				time.Sleep(50 * time.Second)
				r.Node = owner
				own := r.StartVia()
				peer.Left(start)
				peer.Start()
				r.Until(time.Minute, "the node is ready", func() bool { return peer.Client().Ready(t.Context()) == nil })
				owner.Stop()
				fixture.WantAllServed(t, []*fixture.ViaCall{relayed, own})
			}, fixture.PooledRoute, func(c *node.Config) { c.ShutdownQuiesceMS = 500 })
		})
	}
}
