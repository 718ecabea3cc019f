package fleet_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// roundRobin is a front door that sends each request to the next node, whether or not that runs.
type roundRobin struct {
	http.RoundTripper
	names []string
	next  atomic.Int64
}

func (b *roundRobin) RoundTrip(r *http.Request) (*http.Response, error) {
	r = r.Clone(r.Context())
	r.URL.Host = b.names[int(b.next.Add(1))%len(b.names)] + ".test"
	r.Host = r.URL.Host
	return b.RoundTripper.RoundTrip(r)
}

func TestMapRunsEachJobOnceThroughARollingRestartOfTwoRegions(t *testing.T) {
	names := []string{"ord-1", "ord-2", "ams"}
	configure := func(c *node.Config) {
		fixture.WithUserTokens(c)
		fixture.RequiresToken(c)
		fixture.Takes(5, 5)(c)
		c.EgressAllow = []string{"api.test"}
	}
	fixture.InRegions(t, names, configure, func(t *testing.T, g *fixture.Regional) {
		g.Target.Answer(func(r nodetest.Request) nodetest.Reply { return nodetest.Text(string(r.Body)).Late(time.Second) })
		c, _ := client.New("http://door.test", &roundRobin{RoundTripper: g.Caller, names: names})
		c.Token = fixture.AdasToken
		var restarts atomic.Int64
		go func() {
			for _, name := range names {
				time.Sleep(5 * time.Second)
				g.Nodes[name].Stop()
				time.Sleep(5 * time.Second)
				g.Nodes[name].Start()
				restarts.Add(1)
			}
		}()
		jobs := func(yield func(client.Submission) bool) {
			for i := 0; restarts.Load() < int64(len(names)); i++ {
				key := fmt.Sprint(i)
				if !yield(client.Submission{IdempotentKey: key, Method: "POST", URL: g.Target.URL("/"), Body: []byte(key)}) {
					return
				}
			}
		}
		results := 0
		for j, err := range c.Map(t.Context(), jobs, client.MapOptions{MaxUnfinished: 30}) {
			if err != nil || j.Status != job.Completed || j.Result.Body != fmt.Sprint(results) || j.UserID != "ada" {
				t.Errorf("result %d is %+v, %v", results, j, err)
			}
			results++
		}
		regions := map[string]int{}
		for _, r := range g.Target.Requests() {
			regions[fixture.RegionOfNode(r.Header.Get("X-Aqueduct-Node-Id"))]++
		}
		if len(g.Target.Requests()) != results || results < 60 || len(regions) != 2 {
			t.Errorf("%d results, and the calls are %v", results, regions)
		}
		g.Fleet.Until(time.Hour, "the restarts are over", func() bool { return restarts.Load() == int64(len(names)) })
	})
}

func TestWaitSendsOneRequestToTheNodeOfEachJob(t *testing.T) {
	fixture.InRegions(t, []string{"ord-1", "ord-2", "ams"}, nil, func(t *testing.T, g *fixture.Regional) {
		var ids []string
		for i := range 20 {
			sub := client.Submission{UserID: fmt.Sprint("u", i), IdempotentKey: "k", Method: "GET", URL: g.Target.URL("/"), DelayMS: 10_000}
			receipt, err := g.Nodes["ord-1"].Client().Submit(t.Context(), sub)
			if err != nil {
				t.Fatal(err)
			}
			ids = append(ids, receipt.JobID)
		}
		got := g.Send(http.MethodPost, "ams", "/jobs/wait", `{"job_ids": ["`+strings.Join(ids, `","`)+`"]}`)
		g.Want(got, http.StatusOK, "", `"status":"completed"`)
		time.Sleep(time.Second)
		for _, name := range []string{"ord-1", "ord-2"} {
			metrics := g.Send(http.MethodGet, name, "/metrics", "").Body
			got := regexp.MustCompile(`(?m)^aquifer_http_requests_total.route="(GET /jobs/.id.|.*/wait)".* [1-9].*`).FindAllString(metrics, -1)
			if len(got) != 1 || !strings.HasSuffix(got[0], `/internal/jobs/wait",status="200"} 1`) {
				t.Errorf("%s has got %q", name, got)
			}
		}
	})
}

func TestMapSendsItsRowsWhileTheInputPauses(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		rows := func(yield func(client.Submission) bool) {
			for i := 0; i < 4 && yield(s.Submission()); i++ {
				if i == 2 {
					time.Sleep(time.Minute)
					if n := len(s.Target.Requests()); n != 3 {
						t.Errorf("the target got %d calls during the pause, want 3", n)
					}
				}
			}
		}
		results := 0
		for j, err := range s.Node.Client().Map(t.Context(), rows, client.MapOptions{}) {
			if results++; err != nil || j.Status != job.Completed {
				t.Errorf("got %+v, %v", j, err)
			}
		}
		if calls := len(s.Target.Requests()); results != 4 || calls != 4 {
			t.Errorf("got %d results for %d calls, want 4", results, calls)
		}
	})
}
