package storage_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func storesOfV0120(prefix string) releasedStores {
	return releasedStores{"testdata/released/v0.12.0/" + prefix, time.Date(2027, time.January, 5, 8, 5, 0, 0, time.UTC)}
}

func TestBatchesOfV0120OpenAndContinue(t *testing.T) { storesOfV0120("").open(t, checkReleasedBatches) }

func TestUsageOwnersAndPausesOfV0120StillApply(t *testing.T) {
	storesOfV0120("team-").open(t, checkReleasedTeam)
}

func TestOrderKeysAndRevocationsOfV0120StillApply(t *testing.T) {
	storesOfV0120("order-").open(t, checkReleasedOrder)
}

func TestHeldWorkAndKnownHostsOfV0120OutlastAnOutage(t *testing.T) {
	storesOfV0120("outage-").open(t, checkReleasedOutage)
}

func TestVisitorsOfV0120AreReportedInOneRow(t *testing.T) {
	storesOfV0120("outage-").open(t, checkReleasedVisitors)
}

func TestLimitsOfV0120ReachNewNodesInTheirScope(t *testing.T) {
	checkReleasedLimits(t, storesOfV0120("limits-"))
}

func TestLargeResponseOfV0120ReachesItsWebhookWhole(t *testing.T) {
	storesOfV0120("large-").open(t, checkReleasedLargeResponse)
}

func checkReleasedLargeResponse(t *testing.T, s *fixture.Stage) {
	receiver := s.Add(nodetest.NewServer(s.Net.MachineAt("receiver.test", "127.0.0.1"), "9001"))
	s.Node.Start()
	time.Sleep(10 * time.Minute)
	want := strings.Repeat("a", 200_000) + strings.Repeat("b", 200_000) + strings.Repeat("c", 200_000)
	whole := 0
	for _, r := range receiver.Requests() {
		if strings.Contains(string(r.Body), `"`+want+`"`) {
			whole++
		}
	}
	if whole != 1 {
		t.Errorf("%d of %d requests have the whole response, want 1", whole, len(receiver.Requests()))
	}
}

func TestSessionOfV0120TakesTheFirstAcceptedCredentials(t *testing.T) {
	storesOfV0120("large-").open(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.KeepsWork = true // the webhook
		s.Node.Start()
		const chat = "session_id=chat"
		w, url := fixture.NewWSStage(t, s.Fleet), s.Node.URL()
		ada, bob := fixture.WSHeader("Authorization", "ada"), fixture.WSHeader("Authorization", "bob")
		w.Respond(nil, func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusForbidden) })
		w.Dial(url, chat, bob).Expect("backend_refused")
		replay := func() {
			t.Helper()
			client := w.Dial(url, chat, ada)
			client.Expect("replaying")
			client.Next() // the ack
			if echo, _ := client.Next(); !strings.Contains(string(echo.Payload), "hello") {
				t.Errorf("the replay has %+v", echo)
			}
		}
		w.Respond(nil, nil)
		replay()
		w.Refuse(nil)
		replay()
		w.Rejected(url, chat, http.StatusServiceUnavailable, "must accept the new credentials", bob)
	})
}
