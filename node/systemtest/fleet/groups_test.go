package fleet_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestGroupWaitsOnlyForADeadNodeOfItsUser(t *testing.T) {
	fixture.RunCluster(t, "gossip", 3, func(t *testing.T, r *fixture.Cluster) {
		owner, entry := r.Nodes[0], r.Nodes[1]
		a := fixture.NewAssistant(t, r.Fleet, r.Target, r.TenantOf(owner))
		other := fixture.NewAssistant(t, r.Fleet, r.Target, r.TenantOf(entry))
		a.Submit(entry, a.Job("large", "q1", ""), a.Job("slow", "q1", ""))
		<-time.After(10 * time.Second)
		owner.Kill(nodetest.ProcessDeath)
		<-time.After(20 * time.Second)
		a.Submit(entry, a.Job("answer", "", "q1"))
		other.Submit(entry, other.Job("search", "q1", ""), other.Job("others", "", "q1"))
		other.WantResults(5*time.Second, "others", "search")
		a.WantNoCall(2*time.Minute, "answer")
		if _, err := entry.Client().Group(t.Context(), a.User, "q1"); !fault.Is(err, fault.Unavailable) {
			t.Errorf("got %v for the counts, want a 503", err)
		}
		owner.Start()
		a.WantResults(3*time.Minute, "answer", "large", "slow")
	}, fixture.Takes(100, 30), fixture.WithoutCopies)
}

func TestGroupSurvivesATakeoverAfterItsFirstMembersWouldHaveExpired(t *testing.T) {
	fixture.RunCluster(t, "gossip", 3, func(t *testing.T, r *fixture.Cluster) {
		owner, entry := r.Nodes[0], r.Nodes[1]
		a := fixture.NewAssistant(t, r.Fleet, r.Target, r.TenantOf(owner))
		a.Submit(entry, a.Job("early", "q1", ""), a.Job("late", "q1", "", fixture.DelayedBy(8*time.Minute)))
		a.Submit(entry, a.Job("answer", "", "q1"))
		a.WantNoCall(6*time.Minute, "answer")
		owner.Kill(nodetest.PowerCut)
		a.WantResults(5*time.Minute, "answer", "early", "late")
	}, fixture.Takes(100, 30), func(c *node.Config) { c.CompletedTTLSeconds = 300 })
}

func TestGroupWaitsForANodeThatIsCutOff(t *testing.T) {
	fixture.RunCluster(t, "gossip", 2, func(t *testing.T, r *fixture.Cluster) {
		owner, other := r.Nodes[0], r.Nodes[1]
		a := fixture.NewAssistant(t, r.Fleet, r.Target, r.TenantOf(owner))
		<-time.After(10 * time.Second)
		r.Cut(other, true)
		<-time.After(15 * time.Second)
		a.Submit(other, a.Job("search", "q1", ""))
		a.Submit(owner, a.Job("answer", "", "q1"))
		a.WantNoCall(10*time.Second, "answer")
		r.Cut(other, false)
		a.WantResults(time.Minute, "answer", "search")
		<-time.After(15 * time.Second) // a probe of the gossip from the time of the cut must end first
	}, fixture.Takes(100, 30), fixture.WithoutCopies)
}

func TestGroupFindsARegionThatHasJustRestarted(t *testing.T) {
	fixture.InRegions(t, []string{"ord", "ams"}, fixture.Takes(100, 30), func(t *testing.T, g *fixture.Regional) {
		a, ord, ams := fixture.NewAssistant(t, g.Fleet, g.Target, "ada"), g.Nodes["ord"], g.Nodes["ams"]
		ams.Kill(nodetest.ProcessDeath)
		<-time.After(5 * time.Second)
		ams.Start()
		a.Submit(ams, a.Job("slow", "q1", ""))
		a.Submit(ord, a.Job("answer", "", "q1"))
		a.WantResults(2*time.Minute, "answer", "slow")
	})
}

func inTwoRegions(t *testing.T, test func(g *fixture.Regional, a fixture.Assistant, ord, ams *nodetest.Node)) {
	t.Helper()
	fixture.InRegions(t, []string{"ord", "ams-1", "ams-2"}, fixture.Takes(100, 30), func(t *testing.T, g *fixture.Regional) {
		test(g, fixture.NewAssistant(t, g.Fleet, g.Target, "ada"), g.Nodes["ord"], g.Nodes["ams-1"])
	})
}

func TestSilentRegionDelaysOnlyTheGroupsWithMembersThere(t *testing.T) {
	inTwoRegions(t, func(g *fixture.Regional, a fixture.Assistant, ord, ams *nodetest.Node) {
		a.Submit(ams, a.Job("large", "q1", ""))
		<-time.After(time.Second)
		a.Submit(ord, a.Job("slow", "q1", ""), a.Job("answer", "", "q1"))
		g.Cut("ord", "ams-1")
		g.Cut("ord", "ams-2")
		ord.Kill(nodetest.ProcessDeath)
		ord.Start()
		a.Submit(ord, a.Job("added", "q1", ""), a.Job("search", "q2", ""), a.Job("local", "", "q2"))
		a.WantResults(15*time.Second, "local", "search")
		a.WantNoCall(2*time.Minute, "answer")
		g.Heal("ord", "ams-1")
		g.Heal("ord", "ams-2")
		a.WantResults(time.Minute, "answer", "large", "slow", "added")
	})
}

func TestCancelledGroupEndsInARegionThatWasAwayForHours(t *testing.T) {
	inTwoRegions(t, func(g *fixture.Regional, a fixture.Assistant, ord, ams *nodetest.Node) {
		a.Submit(ord, a.Job("delayed", "q1", "", fixture.DelayedBy(time.Minute)), a.Job("summary", "q2", "q1"))
		a.Submit(ams, a.Job("answer", "", "q2"))
		ord.Kill(nodetest.ProcessDeath)
		if got, err := ams.Client().CancelGroup(g.T.Context(), "ada", "q1"); err != nil || len(got.Skipped) != 1 {
			g.T.Fatalf("got %+v (%v), want the region as skipped", got, err)
		}
		for _, n := range []*nodetest.Node{ams, g.Nodes["ams-2"]} { // an idle node makes the hours slow
			n.Kill(nodetest.PowerCut)
		}
		<-time.After(3 * time.Hour)
		ams.Start()
		g.Nodes["ams-2"].Start()
		ord.Start()
		a.WantNoCall(time.Minute, "delayed", "summary", "answer")
		a.WantCancelled(ams, 3)
	})
}
