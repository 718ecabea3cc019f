package users_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// inTwoRegions plays a scene whose stage is at ams.
func inTwoRegions(t *testing.T, scene func(s *fixture.Stage, g *fixture.Regional)) {
	fixture.InRegions(t, []string{"ord", "ams"}, fixture.LocalBatches, func(t *testing.T, g *fixture.Regional) {
		scene(&fixture.Stage{Fleet: g.Fleet, T: t, Node: g.Nodes["ams"], Target: g.Fleet.Target("target.test"), Receiver: g.Hooks}, g)
	})
}

func storeDeletion(t *testing.T, n *nodetest.Node) client.UserDeletion {
	t.Helper()
	done, err := n.Client().DeleteUser(t.Context(), "ada", "")
	if err != nil || done.OperationID == "" || len(done.SkippedNodes) != 1 || done.MayStillRun == done.SkippedNodes[0].Stopped {
		t.Fatalf("got %+v, %v", done, err)
	}
	return done
}

func TestKilledMemberAppliesTheDeletionWhenItReturns(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		for _, r.Node = range r.Nodes {
			populate(r.Stage)
		}
		time.Sleep(5 * time.Second)
		for _, away := range []int{1, 0} { // one of them has her jobs
			r.Nodes[away].Kill(nodetest.ProcessDeath)
			if done := storeDeletion(t, r.Nodes[1-away]); done.MayStillRun {
				t.Errorf("got %+v", done)
			}
			r.Nodes[away].Start()
			time.Sleep(time.Minute)
			wantHoldings(r.Stage, "ada", nothing)
		}
		time.Sleep(10 * time.Minute)
		wantHoldings(r.Stage, "ada", nothing)
		wantHoldings(r.Stage, "bob", "10 jobs, 2 sessions, 2 calls")
	}, fixture.LocalBatches)
}

func TestReturningRegionEndsHerBatchAndCountsItWithoutHerName(t *testing.T) {
	inTwoRegions(t, func(s *fixture.Stage, g *fixture.Regional) {
		populate(s)
		ada := s.BatchCaller("/via/api/v1", "X-Aqueduct-User-Id", "ada")
		ada.Start(1000)
		time.Sleep(5 * time.Second)
		s.Node.Kill(nodetest.ProcessDeath)
		storeDeletion(s.T, g.Nodes["ord"])
		time.Sleep(time.Minute)
		sent := len(s.Target.Requests())
		s.Node.Start()
		s.Node.Disk.Stick(true) // so that the deletion takes time
		time.Sleep(time.Second)
		s.Node.Disk.Stick(false)
		time.Sleep(11 * time.Minute)
		if since := len(s.Target.Requests()) - sent; since != 2 {
			s.T.Errorf("the node has sent %d requests after its return, want Bob's 2", since)
		}
		batches, _ := ada.List("/batches")
		if wantHoldings(s, "ada", nothing); len(batches) > 0 || fixture.CountRequests("/late/ada", s.Target) > 0 {
			s.T.Errorf("Ada has the batches %v, or her delayed job has run", batches)
		}
	})
}

func TestCallThatAStoredDeletionCutsCountsWithoutHerName(t *testing.T) {
	inTwoRegions(t, func(s *fixture.Stage, g *fixture.Regional) {
		s.Target.Reply(nodetest.Hang())
		running := s.StartViaRequest("POST", "/via/plain/chat/completions", `{"model":"small"}`, "X-Aqueduct-User-Id", "ada")
		time.Sleep(time.Second)
		g.Cut("ord", "ams")
		storeDeletion(s.T, g.Nodes["ord"])
		g.Heal("ord", "ams")
		running.Wait()
		time.Sleep(time.Minute)
		wantHoldings(s, "ada", nothing)
		wantHoldings(s, "(deleted)", "0 jobs, 0 sessions, 1 calls")
	})
}

func TestStoredDeletionSparesWhatSheHasMadeSince(t *testing.T) {
	inTwoRegions(t, func(s *fixture.Stage, g *fixture.Regional) {
		for _, chat := range []string{"old", "continued"} {
			s.Settled(s.Submit(fixture.User("ada"), toChat("ada", chat)))
		}
		g.Cut("ord", "ams")
		if done := storeDeletion(s.T, g.Nodes["ord"]); !done.MayStillRun {
			s.T.Errorf("got %+v", done)
		}
		time.Sleep(time.Minute)
		call(s, "ada")
		s.StartViaRequest("POST", "/websocket/messages?session_id=continued&user_id=ada", `{"message_id":"m","payload":1}`).Want(s.T, 201, "")
		g.Heal("ord", "ams")
		time.Sleep(2 * time.Minute)
		wantHoldings(s, "ada", "1 jobs, 1 sessions, 1 calls")
	})
}
