package fleet_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// stopWithoutCopies stops a node whose connections are reset whenever it copies a finished job.
func stopWithoutCopies(r *fixture.Cluster, n *nodetest.Node) {
	setPaths := func(path nodetest.Path) {
		for _, peer := range r.Nodes {
			r.Net.SetPath(n.Machine, peer.Machine, path)
		}
	}
	r.Net.Tap(func(s nodetest.Traffic) {
		if s.From == n.Machine.Name() && strings.Contains(string(s.Data), " /internal/handoff/finished ") {
			time.Sleep(100 * time.Millisecond) // other requests arrive meanwhile
			setPaths(nodetest.Path{Unreachable: true})
			setPaths(nodetest.Path{})
		}
	})
	n.Stop()
	r.Net.Tap(nil)
}

// finishAtFirstNode runs a job that the first node owns, and lets it age.
func finishAtFirstNode(r *fixture.Cluster, age time.Duration) (client.Submission, string) {
	sub := r.Submission(fixture.User(r.TenantOf(r.Nodes[0])))
	id := r.SubmitAt(r.Nodes[0], sub)
	r.Settled(id)
	time.Sleep(age)
	return sub, id
}

func withOtherPayload(sub client.Submission) client.Submission {
	sub.URL += "?other"
	return sub
}

func TestKeyThatAStopHasNotCopiedGets503UntilItsMemberReturns(t *testing.T) {
	fixture.RunWithEachProvider(t, 3, func(t *testing.T, r *fixture.Cluster) {
		sub, id := finishAtFirstNode(r, 0)
		stopWithoutCopies(r, r.Nodes[0])
		time.Sleep(10 * time.Second)
		for _, n := range r.Nodes[1:] {
			if got, err := n.Client().Submit(t.Context(), sub); !fault.Is(err, fault.Unavailable) {
				t.Errorf("%s responds to the repeat with %+v, %v", n.Name, got, err)
			}
		}
		r.SubmitAt(r.Nodes[1], r.Submission(fixture.User(sub.UserID)))
		if log := strings.Join(r.Nodes[0].Log(), "\n"); !strings.Contains(log, "keys_left=1") || !strings.Contains(log, "left_on_disk=1") {
			t.Errorf("the log does not say what is left:\n%s", log)
		}
		r.Nodes[0].Start()
		time.Sleep(5 * time.Second)
		if again := r.SubmitAt(r.Nodes[1], sub); again != id {
			t.Errorf("the key of job %s became job %s", id, again)
		}
	}, fixture.WithoutCopies)
}

func TestMemberThatLeavesWithItsHistoryIsAwaitedForAMinute(t *testing.T) {
	fixture.RunCluster(t, "gossip", 2, func(t *testing.T, r *fixture.Cluster) {
		sub, id := finishAtFirstNode(r, 31*time.Minute)
		stopWithoutCopies(r, r.Nodes[0])
		r.Node = r.Nodes[1]
		if _, err := r.Node.Client().Submit(t.Context(), sub); !fault.Is(err, fault.Unavailable) {
			t.Errorf("the repeat got %v", err)
		}
		time.Sleep(time.Minute + time.Second)
		if status, body := r.Ask(http.MethodGet, "/jobs/"+id, ""); status != http.StatusNotFound {
			t.Errorf("the job: %d %s", status, body)
		}
		if again := r.SubmitAt(r.Node, sub); again == id {
			t.Error("the peer has the job")
		}
	}, fixture.WithoutCopies)
}

func TestStopThatCopiesEverythingRejectsNoKey(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, _ string) {
		sub, id := finishAtFirstNode(r, 31*time.Minute)
		r.Nodes[0].Stop()
		if r.SubmitAt(r.Nodes[1], sub) != id || r.SubmitAt(r.Nodes[1], withOtherPayload(sub)) == id {
			t.Error("only the same payload must be a duplicate")
		}
	})
}

func TestPeersOldJobIsTheDuplicateOnlyOfItsOwnPayload(t *testing.T) {
	fixture.Pair(t, func(t *testing.T, r *fixture.Cluster, tenant string) {
		r.Nodes[0].Stop()
		time.Sleep(time.Minute)
		sub := r.Submission(fixture.User(tenant))
		id := r.SubmitAt(r.Nodes[1], sub)
		time.Sleep(31 * time.Minute)
		r.Nodes[0].Start()
		time.Sleep(10 * time.Second)
		if r.SubmitAt(r.Nodes[0], sub) != id {
			t.Error("the repeat became a new job")
		}
		if got, err := r.Nodes[0].Client().Submit(t.Context(), withOtherPayload(sub)); err != nil || got.Duplicate {
			t.Errorf("another payload got %+v, %v", got, err)
		}
	})
}
