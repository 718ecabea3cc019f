package models_test

import (
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// checkVerbatim sends one request through the stage's node, and checks that neither the request nor the response changes.
func checkVerbatim(t *testing.T, s *fixture.Stage) {
	t.Helper()
	s.Target.Reply(nodetest.Status(404).Body("not \xff here").With("Set-Cookie", "a=1").With("Set-Cookie", "b=2").
		With("Content-Encoding", "br").With("Connection", "X-Hop").With("X-Hop", "1").With("X-Aqueduct-Job-Id", "forged"))
	const rest = "/files/a%2Fb//c@d?q=%20&q=2"
	c := s.StartViaRequest(http.MethodPatch, "/via/api"+rest, "\x1f\x8b raw",
		"Authorization", "Bearer key", "User-Agent", "sdk/1", "Accept-Encoding", "br", "Content-Encoding", "gzip", "X-Twice", "1", "X-Twice", "2",
		"X-Aqueduct-Token", "secret", "X-Aqueduct-User-ID", "ann", "Connection", "X-Hop", "X-Hop", "1").Want(t, 404, "not \xff here")
	if len(c.Header["Set-Cookie"]) != 2 || c.Header.Get("Content-Encoding") != "br" || c.Header["X-Hop"] != nil || c.Header["Content-Type"] != nil {
		t.Errorf("the client got the headers %v", c.Header)
	}
	all := s.Target.Requests()
	q := all[len(all)-1]
	want := http.Header{
		"Authorization": {"Bearer key"}, "User-Agent": {"sdk/1"}, "Accept-Encoding": {"br"}, "Content-Encoding": {"gzip"},
		"X-Twice": {"1", "2"}, "Content-Length": {"6"},
	}
	if q.Method != http.MethodPatch || q.Path != "/v1"+rest || q.Host != "target.test" || string(q.Body) != "\x1f\x8b raw" || !reflect.DeepEqual(q.Header, want) {
		t.Errorf("the target got %+v", q)
	}
	if j := s.Get(c.ID()); j.UserID != "ann" || j.Status != "completed" || j.Result.ResponseStatus != 404 {
		t.Errorf("the job is %+v", j)
	}
}

func TestViaPassesRequestAndResponseUnchanged(t *testing.T) {
	fixture.Play(t, checkVerbatim, fixture.Route(0))
}

func TestViaRelaysRedirectsAndHead(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(307).With("Location", s.Receiver.URL("/away")), nodetest.Raw("HTTP/1.1 200 OK\r\nContent-Length: 42\r\n\r\n"))
		if c := s.StartVia().Want(t, 307, ""); c.Header.Get("Location") != s.Receiver.URL("/away") || len(s.Receiver.Requests()) != 0 {
			t.Errorf("the redirect was not relayed: %v", c.Header)
		}
		if c := s.StartViaRequest(http.MethodHead, "/via/api", "").Want(t, 200, ""); c.Header.Get("Content-Length") != "42" {
			t.Errorf("HEAD got %v", c.Header)
		}
	}, fixture.Route(0), func(c *node.Config) { c.FollowRedirects = 3 })
}

func TestViaRejectsBadRequests(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.StartViaRequest("GET", "/via/other/x", "").Want(t, 404, `no route is named \"other\"`)
		s.StartViaRequest("GET", "/via/api/../../health", "").Want(t, 400, "segment")
		s.StartViaRequest("GET", "/via/api/%2e%2e/x", "").Want(t, 400, "segment")
		s.StartVia("Upgrade", "websocket").Want(t, 400, "must be a GET")
		s.StartVia("Idempotency-Key", "\xff").Want(t, 400, "UTF-8")
		s.StartViaRequest("POST", "/via/api/x", strings.Repeat("x", 101)).Want(t, 413, "100 bytes; set max_body")
		s.WantTargetRequests(0)
		s.WantJobs("")
	}, fixture.Route(0), func(c *node.Config) { c.MaxBodyBytes = 100 })
}

func TestViaWaitsForItsTurnAndSharesFairly(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		var busy []*fixture.ViaCall
		for range 100 { // more than a tenant queue keeps in memory
			busy = append(busy, s.StartVia("Authorization", "Bearer one"))
		}
		byKey, byUser := s.StartVia("X-Api-Key", "two"), s.StartVia("Authorization", "Bearer one", "X-Aqueduct-User-ID", "bob")
		for _, c := range []*fixture.ViaCall{byKey, byUser} {
			if c.Want(t, 200, ""); c.Took > 3*time.Second {
				t.Errorf("another tenant waited %v", c.Took)
			}
		}
		for _, c := range busy {
			c.Want(t, 200, "")
		}
		if took := busy[99].Took; took < 100*time.Second || took > 102*time.Second {
			t.Errorf("102 requests at 1 a second took %v", took)
		}
		if user := s.Get(byKey.ID()).UserID; !strings.HasPrefix(user, "key-") || strings.Contains(user, "two") {
			t.Errorf("the user of an API key is %q", user)
		}
	}, fixture.Route(0), fixture.Takes(1, 10), func(c *node.Config) { c.Pacing.AccountQueue = "off" })
}

func TestViaRetriesOnlyWhatWasNotExecuted(t *testing.T) {
	ok, late := nodetest.Text("done"), nodetest.Status(429).With("Retry-After", "7")
	for name, tt := range map[string]struct {
		replies  []nodetest.Reply
		status   int
		text     string
		requests int
	}{
		"throttled":        {[]nodetest.Reply{nodetest.Status(529), late, ok}, 200, "done", 3},
		"throttled in 200": {[]nodetest.Reply{nodetest.Text(`{"ok":false,"error":"ratelimited"}`), ok}, 200, "done", 2},
		"no credit":        {[]nodetest.Reply{nodetest.Status(429).Body(`{"error":{"code":"insufficient_quota"}}`), ok}, 429, "insufficient_quota", 1},
		"server error":     {[]nodetest.Reply{nodetest.Status(500).Body("oops"), ok}, 500, "oops", 1},
		"unavailable":      {[]nodetest.Reply{nodetest.Status(503).Body("down"), ok}, 503, "down", 1},
		"reset":            {[]nodetest.Reply{nodetest.Reset(), ok}, 502, `"maybe_executed":true`, 1},
		"short body":       {[]nodetest.Reply{ok.Announce(99).CloseAfter(60), ok}, 502, `"maybe_executed":true`, 1},
		"timeout":          {[]nodetest.Reply{nodetest.Hang(), ok}, 504, `"code":"timeout"`, 1},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(tt.replies...)
				c := s.StartVia().Want(t, tt.status, tt.text)
				s.WantTargetRequests(tt.requests)
				if j := s.Get(c.ID()); !j.Status.Ended() || len(j.Attempts) != tt.requests {
					t.Errorf("the job went %s", fixture.Story(j))
				}
			}, fixture.Route(0))
		})
	}
}

func TestViaRetriesWhileTheTargetIsDown(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Stop()
		c := s.StartVia()
		time.Sleep(time.Second)
		s.Target.Start()
		c.Want(t, 200, "")
		s.WantTargetRequests(1)
	}, fixture.Route(0))
}

func TestViaRejectsAtOnceWhenTheQueueIsTooLong(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		var calls []*fixture.ViaCall
		for range 6 {
			calls = append(calls, s.StartVia())
		}
		for _, c := range calls[:4] {
			c.Want(t, 200, "")
		}
		for _, c := range calls[4:] {
			if c.Want(t, 429, `"code":"max_wait"`); c.Took > 100*time.Millisecond || c.Header.Get("Retry-After") != "40" || c.ID() != "" ||
				c.Header.Get("X-Should-Retry") != "false" {
				t.Errorf("rejected after %v with %v", c.Took, c.Header)
			}
		}
		s.WantJobs("completed, completed, completed, completed")
	}, fixture.Route(35*time.Second), fixture.Takes(0.1, 10))
}

func TestViaRejectsWaitingRequestsWhenTheTargetStatesALongWait(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(429).With("Retry-After", "600").Body("slow down").Late(time.Second), nodetest.Text("done"))
		for i, c := range []*fixture.ViaCall{s.StartVia(), s.StartVia(), s.StartVia("Idempotency-Key", "k")} {
			if c.Want(t, 429, []string{"slow down", "max_wait", "max_wait"}[i]); c.Took > 1600*time.Millisecond || c.Header.Get("Retry-After") != "600" {
				t.Errorf("rejected after %v with %v", c.Took, c.Header)
			}
		}
		time.Sleep(100 * time.Second)
		if c := s.StartVia().Want(t, 429, "max_wait"); c.Header.Get("Retry-After") != "500" {
			t.Errorf("a later request got %v", c.Header)
		}
		s.StartVia("Authorization", "another key").Want(t, 200, "done")
		time.Sleep(500 * time.Second)
		s.StartVia("Idempotency-Key", "k").Want(t, 200, "done") // the rejection has freed the key
		s.WantTargetRequests(3)
	}, fixture.Route(0))
}

func TestViaGivesUpAtMaxWait(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("slow").Late(time.Minute))
		first, second := s.StartVia(), s.StartVia()
		if second.Want(t, 429, "max_wait"); second.Took < 9*time.Second || second.Took > 11*time.Second {
			t.Errorf("rejected after %v", second.Took)
		}
		first.Want(t, 200, "slow") // max_wait does not limit an attempt
		s.WantTargetRequests(1)
	}, fixture.Route(10*time.Second))
}

func TestViaRespondAsync(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Hang(), nodetest.Status(500), nodetest.Text("done"))
		c := s.StartVia("Prefer", "return=minimal, Respond-Async", "Accept-Encoding", "gzip").Want(t, 202, `"status":"queued"`)
		if c.Header.Get("Location") != "/jobs/"+c.ID() || c.Header.Get("Preference-Applied") != "respond-async" {
			t.Errorf("got %v", c.Header)
		}
		time.Sleep(time.Second)
		s.Node.Kill(nodetest.ProcessDeath)
		s.Node.Start()
		fixture.WantStory(t, s.Ended(c.ID()), "completed 200: crashed_worker 500 200; none")
		if h := s.Target.Requests()[2].Header; h.Get("Prefer") != "return=minimal" || h["Accept-Encoding"] != nil {
			t.Errorf("the target got %v", h)
		}
	}, fixture.Route(time.Second))
}

func TestViaReloadsRoutes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.StartVia().Want(t, 404, "no route")
		s.LoadYAML(path, `routes: {api: {url: "http://target.test", max_body: 3MB}}`)
		s.Target.Reply(nodetest.Text("slow").Late(5 * time.Minute))
		large := strings.Repeat("x", 2<<20)
		calls := []*fixture.ViaCall{s.StartViaRequest("POST", "/via/api/chat", large), s.StartVia(), s.StartVia()}
		if err := os.WriteFile(path, []byte(`routes: {api: {url: "target.test"}}`), 0o600); err != nil || s.Node.ReloadFile() == nil {
			t.Errorf("an invalid file was loaded: %v", err)
		}
		calls = append(calls, s.StartVia())
		time.Sleep(time.Minute)
		s.LoadYAML(path, "{}")
		s.StartVia().Want(t, 404, "no route")
		for _, c := range calls {
			c.Want(t, 200, "slow") // two lines give a route concurrency and a long timeout
		}
		if q := s.Target.Requests()[0]; string(q.Body) != large || q.Path != "/chat" {
			t.Errorf("the target got %d bytes at %s", len(q.Body), q.Path)
		}
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestViaTakesTheTokenFromItsOwnHeader(t *testing.T) {
	const token = "a-token-of-thirty-two-characters"
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.StartVia("Authorization", "Bearer key").Want(t, 401, "")
		s.StartVia("Authorization", "Bearer key", "X-Aqueduct-Token", token).Want(t, 200, "")
		if h := s.Target.Requests()[0].Header; h.Get("Authorization") != "Bearer key" || h["X-Aqueduct-Token"] != nil {
			t.Errorf("the target got %v", h)
		}
	}, fixture.Route(0), func(c *node.Config) { c.Auth.APITokens = []string{token} })
}

func TestViaSkipsSchemaValidation(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		if s.StartVia().Want(t, 200, ""); s.Target.Probes() != 0 {
			t.Error("the node fetched the target's schemas")
		}
	}, fixture.Route(0), fixture.ValidatesSchemas)
}
