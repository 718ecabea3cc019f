package pilot

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func defaultPlan() Plan {
	return Plan{Method: http.MethodPost, Requests: 200, Tenants: 4, Retries: 2, Timeout: 2 * time.Minute, Pause: 10 * time.Second}
}

// simulate runs a pilot in virtual time on a simulated network. A backend is served at backend.test:80.
func simulate(t *testing.T, plan Plan, backend http.HandlerFunc, limit time.Duration) (report *Report, err error) {
	t.Helper()
	if err := plan.Validate(); err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		network := nodetest.NewNetwork()
		if backend != nil {
			l, err := network.Machine("backend.test").Process().Listen(t.Context(), "tcp", ":80")
			if err != nil {
				t.Fatal(err)
			}
			server := &http.Server{Handler: backend}
			go server.Serve(l)
			defer server.Close()
		}
		process := network.Machine("pilot.test").Process()
		var ports atomic.Int32
		listen := func(ctx context.Context, network, _ string) (net.Listener, error) {
			return process.Listen(ctx, network, fmt.Sprintf(":%d", 1000+ports.Add(1)))
		}
		ctx, cancel := context.WithTimeout(t.Context(), limit)
		defer cancel()
		report, err = Run(ctx, plan, Env{
			Dir: t.TempDir(), Progress: func(string) {},
			Deps: node.Deps{Listen: listen, Dial: process.Dial, LookupIP: network.LookupIP, FS: nodetest.NewDisk().FS()},
		})
	})
	return report, err
}

func mustSimulate(t *testing.T, plan Plan, backend http.HandlerFunc) *Report {
	t.Helper()
	r, err := simulate(t, plan, backend, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	t.Log("\n" + r.Text())
	return r
}

func smallPlan() Plan {
	plan := defaultPlan()
	plan.URL, plan.Requests = "http://backend.test/", 20
	return plan
}

// With -v, this test prints its figures.
func TestSimulatedServer(t *testing.T) {
	for retries, want := range map[int]string{2: "Aquifer helped", 10: "Aquifer reduced wasted attempts"} {
		t.Run(fmt.Sprint(retries, " retries"), func(t *testing.T) {
			plan := defaultPlan()
			plan.Retries = retries
			r := mustSimulate(t, plan, nil)
			if v := r.verdict(); !strings.HasPrefix(v.Headline, want) || !strings.Contains(v.Detail, "took longer") {
				t.Errorf("verdict %+v, want %q and the cost in latency", v, want)
			}
			if n := r.paced.requests.failures(); n != 0 {
				t.Errorf("%d requests failed through the node", n)
			}
			if got := peak(r.paced.attempts.concurrency()); got > r.limits.MaxConcurrent {
				t.Errorf("peak concurrency %d exceeds the limit %d", got, r.limits.MaxConcurrent)
			}
		})
	}
}

func TestLoadReportsSlowTheNode(t *testing.T) {
	plan := defaultPlan()
	// These limits fill over 70 % of the cache without a rejection. Without load reports, they would end the burst in about 5 s.
	plan.Requests, plan.Limits = 120, Limits{RPS: 100, MaxConcurrent: 27}
	r := mustSimulate(t, plan, nil)
	if took, wasted := r.paced.requests.end(), r.paced.attempts.failures(); took < 8*time.Second || wasted > 0 {
		t.Errorf("the burst took %v with %d wasted attempts, want a slowdown without rejections", took, wasted)
	}
}

func TestHealthyBackendNeedsNoNode(t *testing.T) {
	const secret = "s3cret"
	plan := smallPlan()
	plan.URL, plan.Method = "http://backend.test/a%2F"+secret+"?key="+secret, http.MethodPut
	plan.Header, plan.Body = map[string]string{"Authorization": secret}, []byte(secret)
	var received atomic.Int32
	r := mustSimulate(t, plan, func(w http.ResponseWriter, req *http.Request) {
		body, _ := io.ReadAll(req.Body)
		if req.Method != plan.Method || "http://"+req.Host+req.RequestURI != plan.URL || string(body) != secret ||
			req.Header.Get("Authorization") != secret || req.Header.Get("X-Aqueduct-Token") != "" {
			t.Errorf("the request was altered: %s %s %v %q", req.Method, req.RequestURI, req.Header, body)
		}
		received.Add(1)
		time.Sleep(100 * time.Millisecond)
		fmt.Fprint(w, secret)
	})
	if got, counted := int(received.Load()), len(r.direct.attempts)+len(r.paced.attempts); got != 41 || counted != 40 {
		t.Errorf("the backend got %d requests and the report counts %d, want 41 with the probe and 40", got, counted)
	}
	page, err := r.HTML()
	if err != nil {
		t.Fatal(err)
	}
	for _, text := range []string{r.Text(), string(page), r.YAML()} {
		if !strings.Contains(text, "Aquifer did not help.") || strings.Contains(text, secret) || strings.Contains(text, "ZgotmplZ") {
			t.Errorf("want the verdict, no secret and no rejected template value in:\n%s", text)
		}
	}
}

func TestFewerSuccessesAreReported(t *testing.T) {
	plan := smallPlan()
	plan.Timeout, plan.Limits = 5*time.Second, Limits{RPS: 1, MaxConcurrent: 1}
	r := mustSimulate(t, plan, func(http.ResponseWriter, *http.Request) {})
	if v := r.verdict(); v.Helped || !strings.Contains(v.Headline, "fewer requests succeeded") {
		t.Errorf("verdict %+v", v)
	}
}

func TestBothBurstsRetryAlike(t *testing.T) {
	for name, fail := range map[string]func(http.ResponseWriter){
		"500":               func(w http.ResponseWriter) { w.WriteHeader(http.StatusInternalServerError) },
		"broken connection": func(http.ResponseWriter) { panic(http.ErrAbortHandler) },
	} {
		t.Run(name, func(t *testing.T) {
			plan := smallPlan()
			plan.Method, plan.Requests = http.MethodPost, 4
			var probed atomic.Bool
			r := mustSimulate(t, plan, func(w http.ResponseWriter, _ *http.Request) {
				if probed.Swap(true) {
					fail(w)
				}
			})
			if direct, paced := r.direct.attempts.failures(), r.paced.attempts.failures(); direct != 12 || paced != 12 || r.verdict().Helped {
				t.Errorf("%d and %d wasted attempts, want 12 each; verdict %+v", direct, paced, r.verdict())
			}
			if page, err := r.HTML(); err != nil || strings.Contains(string(page), "NaN") {
				t.Errorf("error %v, page:\n%s", err, page)
			}
		})
	}
}

func TestFailedProbeSendsNoBurst(t *testing.T) {
	for _, status := range []int{http.StatusUnauthorized, http.StatusFound, http.StatusServiceUnavailable} {
		var received atomic.Int32
		_, err := simulate(t, smallPlan(), func(w http.ResponseWriter, _ *http.Request) {
			received.Add(1)
			w.Header().Set("Location", "/elsewhere")
			w.WriteHeader(status)
		}, time.Hour)
		if err == nil || !strings.Contains(err.Error(), fmt.Sprint("HTTP ", status)) || received.Load() != 1 {
			t.Errorf("status %d: error %v after %d requests", status, err, received.Load())
		}
	}
}

func TestCancellationEndsEachPhase(t *testing.T) {
	plan := defaultPlan()
	plan.Requests = 20
	for _, after := range []time.Duration{100 * time.Millisecond, time.Second, 5 * time.Second, 12500 * time.Millisecond} {
		if _, err := simulate(t, plan, nil, after); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("after %v: error %v", after, err)
		}
	}
}

func TestNodeAcceptsTheSuggestedYAML(t *testing.T) {
	one := spans{{end: time.Second, outcome: outcomeOK}}
	b := &burst{requests: one, attempts: one, tenants: []spans{one}}
	for url, host := range map[string]string{
		"": "localhost:8000", "https://api.example.com/v1?key=k": "api.example.com", "http://[::1]:8000": "[::1]:8000",
	} {
		plan := defaultPlan()
		plan.URL = url
		r := &Report{plan: plan, limits: Limits{RPS: 0.5, MaxConcurrent: 7}, direct: b, paced: b}
		file := filepath.Join(t.TempDir(), "pilot.yaml")
		if err := os.WriteFile(file, []byte(r.YAML()), 0o600); err != nil {
			t.Fatal(err)
		}
		cfg, warnings, err := node.FromEnv([]string{"CONFIG_PATH=" + file}, "test")
		if err != nil || len(warnings) > 0 {
			t.Fatalf("error %v, warnings %v for:\n%s", err, warnings, r.YAML())
		}
		if got := cfg.Targets.For(host); got.RPS != 0.5 || got.MaxConcurrent != 7 || cfg.Routes[routeName].MaxWait != plan.Timeout {
			t.Errorf("%s: target %+v, routes %+v", host, got, cfg.Routes)
		}
	}
}

func TestRetryDelay(t *testing.T) {
	for _, tt := range []struct {
		header http.Header
		retry  int
		random float64
		want   time.Duration
	}{
		{want: 500 * time.Millisecond},
		{retry: 1, random: 0.5, want: 875 * time.Millisecond},
		{retry: maxRetries, want: 8 * time.Second},
		{header: http.Header{"Retry-After": {"3"}}, want: 3 * time.Second},
		{header: http.Header{"Retry-After": {"3"}, "Retry-After-Ms": {"250"}}, want: 250 * time.Millisecond},
		{header: http.Header{"Retry-After": {"61"}}, want: 500 * time.Millisecond},
	} {
		if got := retryDelay(tt.header, tt.retry, tt.random); got != tt.want {
			t.Errorf("%+v: got %v", tt, got)
		}
	}
}

func TestOnlyLoopbackIsLocal(t *testing.T) {
	for url, want := range map[string]bool{
		"": true, "http://localhost:1": true, "http://127.0.0.2": true, "http://[::1]:1": true,
		"http://localhost.example.com": false, "http://127.0.0.1.example.com": false, "http://192.0.2.1": false,
	} {
		if got := (Plan{URL: url}).Local(); got != want {
			t.Errorf("%q: Local is %v", url, got)
		}
	}
}
