package health_test

import (
	"context"
	"fmt"
	"io"
	"math"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const (
	fourNodes = "ams-1 ams-2 ord-1 ord-2"
	apiFile   = `routes:
  api: {url: "http://api.test", rps: 1000, max_concurrent: 8}
  paced: {url: "http://paced.test", rps: 10}
  site: {listen: ":8088", anonymous: true, url: "http://api.test"}`
)

// runAPI runs two regions with routes to one backend. That responds with status, after the seconds in the query.
func runAPI(t *testing.T, play func(f *fleet, status *atomic.Int64)) {
	settings, file := make(map[string]string), writeFile(t, apiFile)
	for name := range strings.FieldsSeq(fourNodes) {
		settings[name] = "CONFIG_PATH=" + file
	}
	run(t, fourNodes, settings, func(f *fleet) {
		var status atomic.Int64
		status.Store(http.StatusOK)
		defer fixture.StartServer(f.t, f.Fleet, "api.test", func(w http.ResponseWriter, r *http.Request) {
			delay, _ := time.ParseDuration(r.URL.RawQuery)
			ctxtime.Sleep(r.Context(), delay)
			if r.URL.Path == "/invalid" {
				w.WriteHeader(http.StatusBadRequest)
				return
			}
			w.WriteHeader(int(status.Load()))
		})()
		play(f, &status)
	})
}

// call sends the requests of a user in the background, with a pause after each, until stop is called.
func (f *fleet) call(url, user string, clients int, pause time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(f.t.Context())
	caller := http.Client{Transport: f.Transport("client.test")}
	var calling sync.WaitGroup
	for range clients {
		calling.Go(func() {
			for ctxtime.Sleep(ctx, pause) {
				req, _ := http.NewRequestWithContext(ctx, http.MethodPost, url, strings.NewReader("{}"))
				if user != "" {
					req.Header.Set("X-Aqueduct-User-Id", user)
				}
				if resp, err := caller.Do(req); err == nil {
					resp.Body.Close()
				}
			}
		})
	}
	return func() { cancel(); calling.Wait() }
}

// wantProblems checks the series of aquifer_fleet_problems at a node.
func (f *fleet) wantProblems(name string, want ...string) {
	f.t.Helper()
	var page []byte
	for range 2 { // the first scrape starts the survey
		resp, err := (&http.Client{Transport: f.Transport("client.test")}).Get(f.nodes[name].URL() + "/metrics")
		if err != nil {
			f.t.Fatal(err)
		}
		page, _ = io.ReadAll(resp.Body)
		resp.Body.Close()
		time.Sleep(time.Second)
	}
	var got []string
	for line := range strings.Lines(string(page)) {
		if series, ok := strings.CutPrefix(line, "aquifer_fleet_problems"); ok {
			got = append(got, strings.TrimSpace(series))
		}
	}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		f.t.Errorf("%s exports %q, want %q", name, got, want)
	}
}

func TestOneScrapeStartsOneSurvey(t *testing.T) {
	run(t, fourNodes, nil, func(f *fleet) {
		f.wantProblems("ord-1", noOtherFault)
		time.Sleep(time.Minute)
		if got := f.nodes["ams-1"].Gauge("aquifer_fleet_problems"); !math.IsNaN(got) {
			f.t.Errorf("a node that was never scraped has made a survey, with the result %v", got)
		}
	})
}

const noOtherFault = `{kind="fault",region="",route=""} 0`

func TestRouteWhoseCallsFailIsAFaultInEveryRegion(t *testing.T) {
	runAPI(t, func(f *fleet, status *atomic.Int64) {
		defer f.call(f.nodes["ams-1"].URL()+"/via/api/orders", "ada", 1, time.Second)()
		for code, remedy := range map[int]string{500: "Read the backend's log", 401: "Check the API key"} {
			status.Store(http.StatusOK)
			time.Sleep(time.Minute)
			f.want("ord-1", "")
			status.Store(int64(code))
			time.Sleep(time.Minute)
			f.want("ams-2 ord-1", fmt.Sprintf(`Route api is failing at ams-\d in region ams: .* with status %d. %s.*`, code, remedy))
			f.wantProblems("ord-2", `{kind="failing",region="ams",route="api"} 1`, noOtherFault)
		}
	})
}

func TestBadRequestsOfOneUserAreNoFaultWhileAnotherIsServed(t *testing.T) {
	runAPI(t, func(f *fleet, _ *atomic.Int64) {
		defer f.call(f.nodes["ams-1"].URL()+"/via/api/invalid", "ada", 1, 300*time.Millisecond)()
		stop := f.call(f.nodes["ams-1"].URL()+"/via/api/orders", "bob", 1, 19*time.Second)
		time.Sleep(time.Minute)
		f.want("ord-1", "")
		stop()
		time.Sleep(time.Minute)
		f.want("ord-1", "Route api is failing.*status 400.*")
	})
}

func TestOverloadByJobsDoesNotBlameTheWaitingClient(t *testing.T) {
	runAPI(t, func(f *fleet, _ *atomic.Int64) {
		n := f.nodes["ams-1"].Client()
		if _, err := n.LimitTargetIn(f.t.Context(), "region", "api.test", client.TargetLimits{MaxConcurrent: new(1)}); err != nil {
			f.t.Fatal(err)
		}
		for i := range 200 { // some are at the node of the waiting client
			s := client.Submission{UserID: fmt.Sprint("nightly-", i%8), IdempotentKey: fmt.Sprint(i), Method: "GET", URL: "http://api.test/?2s"}
			if _, err := n.Submit(f.t.Context(), s); err != nil {
				f.t.Fatal(err)
			}
		}
		defer f.call(f.nodes["ams-1"].URL()+"/via/api/orders", "web", 4, time.Second)()
		time.Sleep(time.Minute)
		health, err := n.FleetHealth(f.t.Context())
		got := strings.Join(health.Overloads(), "\n")
		if !strings.Contains(got, "An override limits it to 1 at once. Most of the backend's work is jobs") {
			f.t.Errorf("got %s, %v", got, err)
		}
	})
}

func TestScannerOfASiteIsNoFault(t *testing.T) {
	runAPI(t, func(f *fleet, status *atomic.Int64) {
		status.Store(http.StatusForbidden)
		defer f.call(f.nodes["ams-1"].URL()+":8088/wp-login.php", "", 1, time.Second)()
		time.Sleep(30 * time.Second)
		f.want("ams-1", "")
		status.Store(http.StatusInternalServerError)
		time.Sleep(time.Minute)
		f.want("ams-1", "Route site is failing.*")
	})
}

func TestOverloadHasItsPlaceItsTotalLimitAndItsUser(t *testing.T) {
	runAPI(t, func(f *fleet, _ *atomic.Int64) {
		defer f.call(f.nodes["ams-1"].URL()+"/via/api/orders?1s", "ada", 30, time.Millisecond)()
		defer f.call(f.nodes["ams-2"].URL()+"/via/api/orders?1s", "bob", 2, time.Millisecond)()
		defer f.call(f.nodes["ord-1"].URL()+"/via/api/orders?1s", "eve", 1, time.Millisecond)()
		f.Target("paced.test")
		defer f.call(f.nodes["ams-1"].URL()+"/via/paced/orders", "ada", 30, time.Millisecond)()
		defer f.call(f.nodes["ord-1"].URL()+"/via/paced/orders", "eve", 1, 300*time.Millisecond)()
		time.Sleep(30 * time.Second)
		f.want("ord-1", "")
		health, err := f.nodes["ord-1"].Client().FleetHealthIn(f.t.Context(), "region")
		if err != nil {
			f.t.Fatal(err)
		}
		got := strings.Join(health.Overloads(), "\n")
		for _, want := range []string{"in region ams:", "limit is 8 at once", "allows 10 a second", "top client ada", "Raise the limit"} {
			if !strings.Contains(got, want) {
				f.t.Errorf("the overloads lack %q: %s", want, got)
			}
		}
	})
}

func TestOverloadByRejectionsDoesNotBlameTheLimit(t *testing.T) {
	runAPI(t, func(f *fleet, status *atomic.Int64) {
		defer f.call(f.nodes["ams-1"].URL()+"/via/api/orders", "ada", 6, 100*time.Millisecond)()
		for range 12 {
			status.Store(http.StatusTooManyRequests)
			time.Sleep(2 * time.Second)
			status.Store(http.StatusOK)
			time.Sleep(time.Second)
		}
		report, err := f.nodes["ams-2"].Client().Traffic(f.t.Context())
		if err != nil || len(report.Routes) != 1 {
			f.t.Fatal(report, err)
		}
		if got := report.Routes[0].Summary; !strings.Contains(got, "rejects requests") || strings.Contains(got, "top client") {
			f.t.Errorf("got %s", got)
		}
	})
}
