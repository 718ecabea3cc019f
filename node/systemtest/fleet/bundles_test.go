package fleet_test

import (
	"fmt"
	"net/http"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const burstSize = 60

// onOneCore makes goroutines wait for each other, as they do on a busy node.
func onOneCore(t *testing.T) {
	t.Helper()
	before := runtime.GOMAXPROCS(1)
	t.Cleanup(func() { runtime.GOMAXPROCS(before) })
}

// countPeerRequests counts the requests between nodes whose first line starts with a prefix.
func countPeerRequests(r *fixture.Cluster, prefixes ...string) *atomic.Int64 {
	count := new(atomic.Int64)
	r.Net.Tap(func(s nodetest.Traffic) {
		for _, prefix := range prefixes {
			if strings.HasPrefix(s.From, "node-") && strings.HasPrefix(string(s.Data), prefix) {
				count.Add(1)
			}
		}
	})
	return count
}

// atOnce makes the requests that start sends reach the entry node at the same moment.
func atOnce(r *fixture.Cluster, start func(i int) *fixture.ViaCall) []*fixture.ViaCall {
	r.Node.Freeze()
	defer r.Node.Thaw()
	calls := make([]*fixture.ViaCall, burstSize)
	for i := range calls {
		calls[i] = start(i)
	}
	time.Sleep(200 * time.Millisecond)
	return calls
}

func jobOf(r *fixture.Cluster, user string, key int, fields string) string {
	return fmt.Sprintf(`{"user_id":%q,"idempotent_key":"%d","method":"POST","url":%q%s}`, user, key, r.Target.URL("/work"), fields)
}

func TestBurstOfNewUsersSharesRequestsBetweenNodes(t *testing.T) {
	onOneCore(t)
	for _, fields := range []string{"", `,"delay_ms":1`, `,"order_key":"a"`, `,"webhook_url":"http://receiver.test/","webhook_headers":{"A":"b"}`} {
		fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
			time.Sleep(3 * time.Second) // the nodes exchange their summaries
			sent := countPeerRequests(r, "POST /jobs", "POST /internal/jobs", "POST /internal/bundle",
				"POST /internal/cluster/keys")
			for _, want := range []int{http.StatusCreated, http.StatusOK} {
				for _, c := range atOnce(r, func(i int) *fixture.ViaCall {
					return r.StartViaRequest(http.MethodPost, "/jobs", jobOf(r, fmt.Sprint("user-", i), i, fields))
				}) {
					c.Want(t, want, "job_id")
				}
				if got := sent.Swap(0); got > burstSize { // alone, a new user's job takes 2.7
					t.Errorf("%s: %d requests between nodes for %d jobs", fields, got, burstSize)
				}
			}
			time.Sleep(time.Minute)
			if got := len(r.Target.Requests()); got != burstSize {
				t.Errorf("%s: the target got %d requests", fields, got)
			}
		})
	}
}

func TestBundledRequestsKeepTheirUsersApart(t *testing.T) {
	onOneCore(t)
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		bundles, users := countPeerRequests(r, "POST /internal/bundle"), []string{"ada", "bob"}
		as := func(user, method, path, body string) *fixture.ViaCall {
			return r.StartViaRequest(method, path, body, "X-Aqueduct-Token", "token-of-"+user)
		}
		for round, entry := range r.Nodes { // one of them forwards
			r.Node = entry
			submissions := atOnce(r, func(i int) *fixture.ViaCall {
				return as(users[i%2], http.MethodPost, "/jobs", jobOf(r, users[i%2], round*burstSize+i, ""))
			})
			for _, c := range submissions {
				c.Want(t, http.StatusCreated, "job_id")
			}
			// Ada and Bob each poll jobs of both.
			for i, c := range atOnce(r, func(i int) *fixture.ViaCall {
				return as(users[i/2%2], http.MethodGet, "/jobs/"+fixture.FirstJobID.FindString(submissions[i].Body), "")
			}) {
				if i/2%2 == i%2 {
					c.Want(t, http.StatusOK, fmt.Sprintf(`"user_id":%q,"idempotent_key":"%d"`, users[i%2], round*burstSize+i))
				} else {
					c.Want(t, http.StatusNotFound, "")
				}
			}
		}
		if bundles.Load() == 0 {
			t.Error("no bundle was sent")
		}
	}, fixture.RequiresToken, fixture.WithUserTokens)
}

func TestClientCannotSendABundle(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		const poll = "\x03GET\x08/results\x00\x00\x00"
		headers := map[string]string{"X-Aquifer-Cluster-Forwarded": "true", "X-Aquifer-Peer": "node-1"}
		if status, _, body := r.Send(http.MethodPost, "/internal/bundle", strings.NewReader(poll), headers); status != http.StatusNotFound {
			t.Errorf("got %d %q", status, body)
		}
	})
}

func TestBurstFailsOverFromAnOwnerThatHasDied(t *testing.T) {
	onOneCore(t)
	fixture.RunCluster(t, "static", 3, func(t *testing.T, r *fixture.Cluster) {
		user := r.TenantOf(r.Nodes[2])
		r.Nodes[2].Kill(nodetest.ProcessDeath)
		for _, c := range atOnce(r, func(i int) *fixture.ViaCall {
			return r.StartViaRequest(http.MethodPost, "/jobs", jobOf(r, user, i, ""))
		}) {
			c.Want(t, http.StatusCreated, "job_id")
		}
		time.Sleep(time.Minute)
		if got := len(r.Target.Requests()); got != burstSize {
			t.Errorf("the target got %d requests", got)
		}
	})
}
