package web_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// crawl sends three times the capacity of four slots for a second, from new addresses and with new cookies. It gives each request 4 s.
func crawl(s *fixture.Stage, second int) {
	for n := range 12 {
		address := fmt.Sprintf("198.%d.%d.1", second, n)
		c := s.CallPort("GET", "/1s", "User-Agent", "ExampleBot/1.0", "X-Forwarded-For", address, "Cookie", "id="+address)
		time.AfterFunc(4*time.Second, c.HangUp)
		time.Sleep(time.Second / 12)
	}
}

func linesWith(n *nodetest.Node, text string) (lines []string) {
	for _, line := range n.Log() {
		if strings.Contains(line, text) {
			lines = append(lines, line)
		}
	}
	return lines
}

func TestEveryNodeReportsAnOverloadAndTheOwnerLogsIt(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		defer fixture.StartServer(t, r.Fleet, "web.test", sleepByPath)()
		owner := r.EnterBesideOwner()
		var lines []string
		collect := func() { lines = slices.Compact(append(lines, linesWith(owner, "top_client=")...)) } // the log keeps only its end
		for second := range 20 {
			crawl(r.Stage, second)
			collect()
		}
		r.CallPort("GET", "/0s", "User-Agent", "Mozilla/5.0", "Accept", "text/html,application/xhtml+xml").Want(t, 200, "done")
		for _, n := range []*nodetest.Node{r.Node, owner} {
			report, err := n.Client().Traffic(t.Context())
			if err != nil || len(report.Routes) != 1 || len(report.MissingNodes) > 0 {
				t.Fatalf("got %+v, %v", report, err)
			}
			got := report.Routes[0]
			for _, want := range []string{
				"is overloaded: the demand is 2.", "The configured limit is 4", "clients gave up", "asked for 1 page:", "client ExampleBot (100%",
			} {
				if !strings.Contains(got.Summary, want) {
					t.Errorf("the summary lacks %q: %s", want, got.Summary)
				}
			}
			if counted := int(got.Total.Requests) + got.Waiting + got.InFlight; counted < 235 || counted > 242 {
				t.Errorf("%d of 242 requests are counted", counted)
			}
		}
		if routes, err := owner.Client().Routes(t.Context(), ""); err != nil || len(routes[0].Keys) != 2 { // EnterBesideOwner has made a call
			t.Errorf("the visitors must have one row: %+v, %v", routes, err)
		}
		time.Sleep(time.Minute)
		collect()
		if len(lines) != 2 || !strings.Contains(lines[0], "overload started") || !strings.Contains(lines[1], "overload ended") {
			t.Errorf("the log has %q", lines)
		}
	}, fixture.OwnPort(node.Route{URLs: "http://web.test", MaxConcurrent: 4, TrustedProxies: "0.0.0.0/0"}))
}

func TestAutomaticLimitOfAPoolIsNotCalledConfigured(t *testing.T) {
	fixture.PlayFile(t, `routes: {api: {listen: ":3000", urls: [http://web.test]}}`, func(t *testing.T, s *fixture.Stage) {
		defer fixture.StartServer(t, s.Fleet, "web.test", sleepByPath)()
		s.CallPort("GET", "/1s").Want(t, 200, "done")
		targets, err := s.Node.Client().Targets(t.Context())
		if err != nil || targets[0].MaxConcurrent.Source != "auto" {
			t.Errorf("got %+v, %v", targets, err)
		}
		report, err := s.Node.Client().Traffic(t.Context())
		if err != nil || report.Routes[0].Limit.Reason == "" {
			t.Errorf("got %+v, %v", report, err)
		}
	})
}

func TestPlainCallsUnderViaHaveKinds(t *testing.T) {
	fixture.PlayFile(t, `routes: {one: {url: http://web.test}, pool: {urls: [http://web.test]}}`, func(t *testing.T, s *fixture.Stage) {
		defer fixture.StartServer(t, s.Fleet, "web.test", func(http.ResponseWriter, *http.Request) { time.Sleep(time.Second) })()
		for range 20 {
			s.Send("GET", "/via/one/search", nil, nil)
			s.Send("GET", "/via/pool/search", nil, nil)
		}
		report, err := s.Node.Client().Traffic(t.Context())
		if err != nil || len(report.Routes) != 2 {
			t.Fatalf("got %+v, %v", report, err)
		}
		for _, route := range report.Routes {
			if got := route.Kinds[0].Name; got != "GET /search" {
				t.Errorf("the top kind of %s is %q", route.Name, got)
			}
		}
	})
}

func TestAccessLogNamesWhoBrokeAResponse(t *testing.T) {
	fixture.PlayFile(t, `routes: {api: {listen: ":3000", url: http://web.test, timeout: 5}}`, func(t *testing.T, s *fixture.Stage) {
		defer fixture.StartServer(t, s.Fleet, "web.test", func(w http.ResponseWriter, r *http.Request) {
			fmt.Fprint(w, "the start")
			_ = http.NewResponseController(w).Flush()
			if r.URL.Path == "/crash" {
				time.Sleep(2 * time.Second)
				panic(http.ErrAbortHandler)
			}
			if r.URL.Path != "/search" {
				<-r.Context().Done()
			}
		})()
		s.CallPort("GET", "/search", "User-Agent", "curl/8", "Referer", "https://ada:secret@site.test/a?token=secret")
		s.CallPort("GET", "/crash")
		s.CallPort("GET", "/stall")
		time.AfterFunc(2*time.Second, s.CallPort("GET", "/leave").HangUp)
		time.Sleep(10 * time.Minute)

		wantAccessLine(t, s.Node, "path=/search user_agent=curl/8 referrer=https://site.test/a host="+s.RoutePort())
		wantAccessLine(t, s.Node, "path=/crash status=200 broken_by=backend")
		wantAccessLine(t, s.Node, "path=/stall status=200 broken_by=timeout")
		wantAccessLine(t, s.Node, "path=/leave status=200 broken_by=client")
		if lines := linesWith(s.Node, "path=/search"); len(lines) != 1 || strings.Contains(lines[0], "broken_by") || !strings.Contains(lines[0], "kind=") {
			t.Errorf("a whole response has %q", lines)
		}
	}, withAccessLog)
}

func TestEveryNodeReportsAnOperationAsAKind(t *testing.T) {
	fixture.RunCluster(t, "static", 2, func(t *testing.T, r *fixture.Cluster) {
		defer fixture.StartServer(t, r.Fleet, "web.test", sleepByPath)()
		owner := r.EnterBesideOwner()
		r.StartViaRequest("POST", "/via/api/3s", `{"query":"query Cart { cart }"}`).Wait()
		time.Sleep(time.Second)
		for _, n := range []*nodetest.Node{r.Node, owner} {
			report, err := n.Client().Traffic(t.Context())
			if err != nil || len(report.Routes) != 1 || report.Routes[0].Kinds[0].Name != "graphql Cart" {
				t.Errorf("got %+v, %v", report, err)
			}
		}
	}, fixture.OwnPort(node.Route{URLs: "http://web.test"}))
}

func TestVisitorWhoLeavesIsNoError(t *testing.T) {
	fixture.PlayFile(t, `routes: {api: {listen: ":3000", url: http://web.test, max_concurrent: 2}}`, func(t *testing.T, s *fixture.Stage) {
		defer fixture.StartServer(t, s.Fleet, "web.test", func(_ http.ResponseWriter, r *http.Request) {
			<-r.Context().Done()
			panic(http.ErrAbortHandler) // as Node.js closes the connection
		})()
		for _, patience := range []time.Duration{3 * time.Second, 3 * time.Second, time.Second / 2} { // the third leaves the queue
			time.AfterFunc(patience, s.CallPort("GET", "/events?since=7").HangUp)
			time.Sleep(time.Millisecond)
		}
		time.Sleep(2 * time.Minute)
		metrics := s.StartViaRequest("GET", "/metrics", "").Wait().Body
		for line := range strings.Lines(metrics) {
			alerts := strings.HasPrefix(line, `aquifer_jobs_total{outcome="failed"`) || strings.HasPrefix(line, "aquifer_route_gave_up_total") ||
				strings.HasPrefix(line, `aquifer_dispatch_attempts_total{status_class="error"`)
			if alerts && !strings.HasSuffix(line, " 0\n") {
				t.Errorf("the metrics have %s", line)
			}
		}
		if jobs := s.Node.Gauge("aquifer_jobs_total"); jobs != 3 || !strings.Contains(metrics, `outcome="abandoned"`) {
			t.Errorf("%v jobs are counted, or none as abandoned", jobs)
		}
	})
}

func wantSummary(s *fixture.Stage, want, unwanted string) {
	s.T.Helper()
	report, err := s.Node.Client().Traffic(s.T.Context())
	if err != nil || len(report.Routes) != 1 {
		s.T.Fatalf("got %+v, %v", report, err)
	}
	if got := report.Routes[0].Summary; !strings.Contains(got, want) || strings.Contains(got, unwanted) {
		s.T.Errorf("want %q without %q, got: %s", want, unwanted, got)
	}
}

func TestSummaryFollowsAStallInsideTheBackend(t *testing.T) {
	fixture.PlayFile(t, `routes: {api: {listen: ":3000", url: http://web.test, max_concurrent: 4096}}`, func(t *testing.T, s *fixture.Stage) {
		stall := time.Now().Add(5 * time.Second)
		defer fixture.StartServer(t, s.Fleet, "web.test", func(http.ResponseWriter, *http.Request) {
			if time.Sleep(10 * time.Millisecond); time.Now().After(stall) {
				time.Sleep(time.Until(stall.Add(30 * time.Second)))
			}
		})()
		visit := func(seconds int) {
			for range seconds {
				s.CallPort("GET", "/")
				time.Sleep(time.Second)
			}
		}
		visit(30)
		wantSummary(s, "requests at the backend", "keeps up")
		visit(6)
		wantSummary(s, "and up to 30.0 s", "keeps up")
		visit(10)
		wantSummary(s, "keeps up again", "overloaded")
	})
}

func TestSummaryShowsARecoveryWithinSeconds(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		defer fixture.StartServer(t, s.Fleet, "web.test", sleepByPath)()
		for second := range 12 {
			crawl(s, second)
		}
		wantSummary(s, "is overloaded", "keeps up")
		time.Sleep(12 * time.Second) // the last requests take 4 s
		wantSummary(s, "The last minute had 144 requests", "overloaded")
	}, fixture.OwnPort(node.Route{URLs: "http://web.test", MaxConcurrent: 4, TrustedProxies: "0.0.0.0/0"}))
}

func TestSlowResponsesAloneAreNoOverload(t *testing.T) {
	fixture.PlayFile(t, `routes: {api: {listen: ":3000", url: http://web.test, max_concurrent: 4096}}`, func(t *testing.T, s *fixture.Stage) {
		defer fixture.StartServer(t, s.Fleet, "web.test", func(_ http.ResponseWriter, r *http.Request) {
			cost, _ := time.ParseDuration(r.Header.Get("X-Cost"))
			time.Sleep(cost)
		})()
		for _, cost := range []string{"50ms", "50ms", "4s"} {
			for range 12 {
				s.CallPort("GET", "/panel", "X-Cost", cost)
			}
			time.Sleep(5 * time.Second)
		}
		time.Sleep(10 * time.Second)
		wantSummary(s, "and up to 4.0 s", "overloaded")
		if lines := linesWith(s.Node, "overload started"); len(lines) > 0 {
			t.Errorf("the log has %q", lines)
		}
	})
}

func TestVisitorWhoLeavesAnUnnamedPollDoesNotGiveUp(t *testing.T) {
	fixture.PlayFile(t, `routes: {api: {listen: ":3000", url: http://web.test}}`, func(t *testing.T, s *fixture.Stage) {
		defer fixture.StartServer(t, s.Fleet, "web.test", func(_ http.ResponseWriter, r *http.Request) {
			if r.URL.Path != "/" {
				time.Sleep(20 * time.Second)
			}
		})()
		for range 20 {
			time.AfterFunc(3*time.Second, s.CallPort("GET", "/messages").HangUp)
			time.Sleep(time.Second)
		}
		time.Sleep(25 * time.Second)
		wantSummary(s, "20 requests: none gave up", "overloaded")
	})
}
