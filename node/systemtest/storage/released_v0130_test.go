package storage_test

import (
	"path"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func storesOfV0130(prefix string) releasedStores {
	return releasedStores{"testdata/released/v0.13.0/" + prefix, time.Date(2027, time.January, 8, 3, 9, 0, 0, time.UTC)}
}

func TestBatchesOfV0130OpenAndContinue(t *testing.T) { storesOfV0130("").open(t, checkReleasedBatches) }

func TestUsageOwnersAndPausesOfV0130StillApply(t *testing.T) {
	storesOfV0130("team-").open(t, checkReleasedTeam)
}

func TestOrderKeysAndRevocationsOfV0130StillApply(t *testing.T) {
	storesOfV0130("order-").open(t, checkReleasedOrder)
}

func TestHeldWorkAndKnownHostsOfV0130OutlastAnOutage(t *testing.T) {
	storesOfV0130("outage-").open(t, checkReleasedOutage)
}

func TestVisitorsOfV0130AreReportedInOneRow(t *testing.T) {
	storesOfV0130("outage-").open(t, checkReleasedVisitors)
}

func TestLimitsOfV0130ReachNewNodesInTheirScope(t *testing.T) {
	checkReleasedLimits(t, storesOfV0130("limits-"))
}

func TestLargeResponseOfV0130ReachesItsWebhookWhole(t *testing.T) {
	storesOfV0130("large-").open(t, checkReleasedLargeResponse)
}

var (
	historyOfV0130    = releasedStores{"testdata/released/v0.13.0/history-", time.Date(2027, time.January, 8, 3, 13, 0, 0, time.UTC)}
	tombstonesOfV0130 = releasedStores{"testdata/released/v0.13.0/tombstone-", historyOfV0130.written}
)

// wantJobs checks the idempotency keys of the jobs that Ada has, in alphabetical order.
func wantJobs(t *testing.T, s *fixture.Stage, want ...string) {
	t.Helper()
	var got []string
	for j, err := range s.Node.Client().List(t.Context(), client.Query{UserID: "ada"}) {
		if err != nil {
			t.Fatal(err)
		}
		got = append(got, j.IdempotentKey)
	}
	slices.Sort(got)
	if !slices.Equal(got, want) {
		t.Errorf("the jobs are %q, want %q", got, want)
	}
}

func TestHistoryOfV0130StaysForDays(t *testing.T) {
	historyOfV0130.open(t, func(t *testing.T, s *fixture.Stage) {
		time.Sleep(2 * time.Hour)
		s.Node.Start()
		repeat := client.Submission{UserID: "ada", IdempotentKey: "deleted", Method: "GET", URL: "http://127.0.0.1:9000/"}
		if got, err := s.Node.Client().Submit(t.Context(), repeat); err != nil || !got.Duplicate {
			t.Errorf("a repeat got %+v, %v", got, err)
		}
		stopFor(s, 2*day)
		wantJobs(t, s, "completed", "deleted", "failed")
		stopFor(s, 2*day)
		time.Sleep(time.Minute)
		wantJobs(t, s, "failed")
	})
}

func TestTombstoneOfV0130DeletesTheCopyOfAMemberThatReturns(t *testing.T) {
	historyOfV0130.open(t, func(t *testing.T, s *fixture.Stage) {
		inCluster := func(c *node.Config) {
			c.Cluster.Enabled, c.Cluster.SelfAddr = true, "http://"+c.NodeID+".test"
			c.Cluster.Members, c.Cluster.PeerSecret = []string{"one=http://one.test", "two=http://two.test"}, []string{fixture.RegionsSecret}
		}
		two := s.NewNode("two")
		tombstonesOfV0130.restore(t, two, path.Base(t.Name()))
		two.Configure(inCluster)
		two.Start()
		s.Node.Configure(inCluster)
		s.Node.Start()
		time.Sleep(time.Minute)
		wantJobs(t, s, "completed", "failed")
	})
}

func TestInboxOfV0130HasItsMessages(t *testing.T) {
	historyOfV0130.open(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.Configure(func(c *node.Config) {
			c.Routes = map[string]node.Route{"chat": {
				URL: "http://127.0.0.1:9000", Listen: "127.0.0.1:8088", Anonymous: true, Replay: true,
				LoginPath: "/me", LoginField: "id", SessionPath: "/ws", SessionBackend: "none",
			}}
		})
		s.Node.Start()
		s.StartViaRequest("GET", "/websocket/transcript?session_id=chat&route=chat&user_id=ada", "").
			Want(t, 200, `"idempotent_key":"completed"`).Want(t, 200, `"hello"`)
	})
}
