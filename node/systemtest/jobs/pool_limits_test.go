package jobs_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// limitedMember is PoolMember for a member with a concurrency limit that takes a second for each request.
func limitedMember(s *fixture.Stage, id string, capacity float64, maxConcurrent int) *nodetest.Server {
	s.T.Helper()
	server := s.Fleet.Target(id + ".test")
	server.Reply(nodetest.Status(200).Late(time.Second))
	s.Heartbeat(client.Registration{
		MemberID: id, Address: server.URL("/"), CapacityRPS: capacity, MaxConcurrent: maxConcurrent, HeartbeatIntervalSeconds: 3600,
	})
	return server
}

func TestPoolMemberKeepsItsConcurrencyLimit(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		declared, hinting := limitedMember(s, "declared", 1000, 3), limitedMember(s, "hinting", 1000, 9)
		hinting.Reply(nodetest.Status(200).With("X-Aqueduct-Max-Concurrent", "2").Late(time.Second))
		submitToPool(s, 2)
		s.Node.WaitIdle()
		submitToPool(s, 50)
		time.Sleep(9500 * time.Millisecond)
		if p := fixture.PoolAt(t, s.Node); declared.MostOpen() != 3 || hinting.MostOpen() != 2 || p.InFlight != 5 || p.Backlog != 5 {
			t.Errorf("at most %d and %d in flight, want 3 and 2; pool %+v", declared.MostOpen(), hinting.MostOpen(), p)
		}
	})
}

func TestPoolUsesSlowUnequalMembersFully(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		members := map[float64]*nodetest.Server{}
		for _, capacity := range []float64{0.31, 0.13, 0.06} {
			members[capacity] = s.PoolMember(fmt.Sprint("m", capacity*100), capacity)
		}
		submitToPool(s, 110)
		time.Sleep(200 * time.Second)
		for capacity, m := range members {
			if got, most := float64(len(m.Requests())), 200*capacity; got < 0.95*most || got > most+1 {
				t.Errorf("the member with %v requests a second got %v in 200 s", capacity, got)
			}
		}
	})
}

func TestJobThatFailsEverywhereLowersOneReputation(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for _, id := range []string{"a", "b", "c"} {
			s.PoolMember(id, 10).Reply(nodetest.Status(500))
		}
		fixture.WantStory(t, s.Ended(s.Submit(fixture.ToPool, retries(4))), "failed 500: 500 500 500 500 500; none")
		if p := fixture.PoolAt(t, s.Node); p.TotalCapacityRPS != 25 {
			t.Errorf("want one reputation halved once: %+v", p)
		}
	})
}

func TestOneTenantUsesTheWholePoolOfACluster(t *testing.T) {
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		time.Sleep(10 * time.Second) // until every node has counted the others
		bySlots, byRate := limitedMember(r.Stage, "slots", 1000, 7), limitedMember(r.Stage, "rate", 9, 0)
		submitToPool(r.Stage, 300, fixture.User(r.TenantOf(r.Nodes[0])))
		time.Sleep(2 * time.Second)
		slots, rate := len(bySlots.Requests()), len(byRate.Requests())
		time.Sleep(10 * time.Second)
		slots, rate = len(bySlots.Requests())-slots, len(byRate.Requests())-rate
		t.Logf("%d of 70 and %d of 90 requests in 10 s", slots, rate)
		if slots < 66 || rate < 85 {
			t.Error("want nearly all")
		}
		start := time.Now()
		r.Ended(submitToPool(r.Stage, 20, fixture.User(r.TenantOf(r.Nodes[1])))[0])
		if took := time.Since(start); took > 3*time.Second {
			t.Errorf("a lender's first job took %v", took)
		}
		r.Idle()
		if bySlots.MostOpen() != 7 || peakPerSecond(byRate) > 10 { // the first job of a lender does not wait for the rate
			t.Errorf("%d in flight at a limit of 7, and %d in a second at a rate of 9", bySlots.MostOpen(), peakPerSecond(byRate))
		}
	})
}
