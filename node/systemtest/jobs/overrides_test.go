package jobs_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// If the client disconnects while the disk is stuck, its override takes effect once it is stored, not only after a restart.
func TestOverrideAppliesAfterItsClientDisconnects(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("done").Late(time.Minute))
		s.Submit()
		s.Node.MayFail = true
		for round, patience := range []time.Duration{time.Second, time.Minute} {
			s.Node.Disk.Stick(true)
			ctx, cancel := context.WithTimeout(t.Context(), patience)
			defer cancel()
			req, err := http.NewRequestWithContext(ctx, http.MethodPut, s.Node.URL()+"/targets/target.test/limits",
				strings.NewReader(fmt.Sprintf(`{"rps":%d}`, 70+round)))
			if err != nil {
				t.Fatal(err)
			}
			resp, err := s.Transport("operator.test").RoundTrip(req)
			switch gaveUp := round == 0; {
			case gaveUp && err == nil, !gaveUp && err != nil:
				t.Fatalf("round %d: %v", round, err)
			case err == nil:
				_ = resp.Body.Close()
				if resp.StatusCode != http.StatusServiceUnavailable || resp.Header.Get("Retry-After") == "" {
					t.Errorf("on a stuck disk: %d %v", resp.StatusCode, resp.Header)
				}
			}
			if o := s.TargetView().Ordered; o != nil && o.RPS != 70 {
				t.Errorf("before it is stored, the override %+v is in force", o)
			}
			s.Node.Disk.Stick(false)
			s.Until(time.Second, "the order is in force", func() bool {
				o := s.TargetView().Ordered
				return o != nil && o.RPS == float64(70+round)
			})
		}
	})
}

// A paused target gets no requests until it is resumed, even across a restart.
func TestPausedTargetGetsNoRequests(t *testing.T) {
	for _, by := range fixture.Deaths() {
		t.Run(by.String(), func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Override(http.MethodPost, "/targets/target.test/pause", "")
				id := s.Submit()
				if n := s.Between(time.Hour); n != 0 {
					t.Errorf("%d calls while paused", n)
				}
				if got := s.TargetView(); got.State != "paused" || got.Backlog != 1 || got.Ordered == nil || !got.Ordered.Paused {
					t.Errorf("shown as %+v", got)
				}
				if w := s.Get(id).Waiting; w == nil || w.For != "not_ready" {
					t.Errorf("the job waits for %+v", w)
				}
				if _, answer := s.Ask(http.MethodGet, "/jobs/"+id, ""); strings.Contains(answer, "eta_ms") {
					t.Errorf("the wait is unknown, but the node reports %s", answer)
				}
				if data := firstPosition(s, id); data != `{"job_id":"`+id+`","position":1}` {
					t.Errorf("the wait is unknown, but the stream reports %s", data)
				}
				s.Node.Kill(by)
				s.Node.Start()
				if n := s.Between(time.Hour); n != 0 {
					t.Errorf("%d calls by the next process", n)
				}
				s.Override(http.MethodPost, "/targets/target.test/resume", "")
				fixture.WantStory(t, s.Settled(id), "completed 200: 200; delivered after 1")
				if got := s.TargetView(); got.State != "running" || got.Ordered != nil {
					t.Errorf("shown as %+v", got)
				}
			})
		})
	}
}

// Another host's resume does not end the wait that a target has set for a tenant. A limit override does.
func TestOnlyATargetsOwnOverrideEndsItsWait(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(429).With("Retry-After", "600"), nodetest.Text("done"))
		s.Submit()
		s.Submit()
		<-time.After(time.Second)
		s.Override(http.MethodPost, "/targets/other.test/pause", "")
		s.Override(http.MethodPost, "/targets/other.test/resume", "")
		<-time.After(5 * time.Minute)
		if n := s.Calls(); n != 1 {
			t.Errorf("%d calls though the target wanted no more for ten minutes", n)
		}
		s.Override(http.MethodPut, "/targets/target.test/limits", `{}`)
		<-time.After(time.Minute)
		if n := s.Calls(); n != 2 {
			t.Errorf("%d calls when limits were overridden", n)
		}
	}, fixture.Takes(10, 1))
}

// A temporary limit override applies at once, survives a restart and expires on its own.
func TestLimitOverrideSurvivesARestartAndExpires(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.KeepsWork = true
		s.Override(http.MethodPut, "/targets/TARGET.test.:80/limits", `{"rps": 2, "max_concurrent": 1, "ttl_seconds": 60}`)
		for range 1000 {
			s.Submit()
		}
		if n := s.Between(10 * time.Second); n < 19 || n > 21 {
			t.Errorf("%d calls in 10 s at 2 a second", n)
		}
		s.Node.Kill(nodetest.ProcessDeath)
		s.Node.Start()
		if n := s.Between(10 * time.Second); n < 19 || n > 22 {
			t.Errorf("%d calls in 10 s of the next process", n)
		}
		<-time.After(41 * time.Second)
		if n := s.Between(10 * time.Second); n < 98 || n > 102 {
			t.Errorf("%d calls in 10 s at 10 a second", n)
		}
		if got := s.TargetView(); got.Ordered != nil || got.RPS.Effective != 10 {
			t.Errorf("shown as %+v", got)
		}
	}, fixture.Takes(10, 4))
}

// An override is listed even if its host has no target yet, so an operator can see everything that is restricted.
func TestOverrideIsListedWithoutATarget(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Override(http.MethodPost, "/targets/Later.test.:80/pause", "")
		s.Override(http.MethodPut, "/targets/later.test/limits", `{"rps": 3, "ttl_seconds": 60}`)
		for range 2 {
			for _, path := range []string{"/targets", "/targets/later.test"} {
				all := s.Targets(path)
				if len(all) != 1 || all[0].Target != "" || all[0].Host != "later.test" || all[0].State != "paused" ||
					all[0].RPS != (fixture.ShownLimit{Effective: 3, Configured: 3, Source: "configured"}) || all[0].MaxConcurrent.Configured != 4 ||
					all[0].Breaker.State != "closed" || all[0].Ordered == nil || !all[0].Ordered.Paused {
					t.Errorf("%s shows %+v", path, all)
				}
			}
			s.Node.Kill(nodetest.ProcessDeath)
			s.Node.Start()
		}
		<-time.After(time.Minute)
		if all := s.Targets("/targets"); len(all) != 1 || all[0].RPS.Configured != 10 {
			t.Errorf("when the limits are over: %+v", all)
		}
		later := s.Fleet.Target("later.test")
		s.Submit(fixture.To(later.URL("/")))
		if all := s.Targets("/targets"); len(all) != 1 || all[0].Target != "http://later.test" || all[0].Backlog != 1 {
			t.Errorf("with a job: %+v", all)
		}
		s.Override(http.MethodPost, "/targets/later.test/resume", "")
		s.Override(http.MethodPost, "/targets/never.test/pause", "")
		s.Override(http.MethodPost, "/targets/never.test/resume", "")
		if status, answer := s.Ask(http.MethodGet, "/targets/never.test", ""); status != 404 {
			t.Errorf("without an override: %d %s", status, answer)
		}
	}, fixture.Takes(10, 4))
}

// An invalid override is rejected with a message that says what is valid.
func TestInvalidOverridesAreRejected(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for body, want := range map[string]string{
			`{"rps": 0}`:               "rps must be from 0.001",
			`{"rps": -1}`:              "rps must be from 0.001",
			`{"rps": 1e-300}`:          "rps must be from 0.001",
			`{"rps": null}`:            "rps must be a number",
			`{"rpss": 1}`:              `one of [rps max_concurrent ttl_seconds], got \"rpss\"`,
			`{"RPS": 1}`:               `one of [rps max_concurrent ttl_seconds], got \"RPS\"`,
			`{"ttl_seconds": 60}`:      "ttl_seconds requires rps or max_concurrent",
			`null`:                     "the body must be an object, got null",
			`{"rps": "fast"}`:          "rps must be a number, got string",
			`{"rps": 1e400}`:           "rps must be a number, got 1e400",
			`{"max_concurrent": 0}`:    "max_concurrent must be from 1",
			`{"max_concurrent": 1.5}`:  "max_concurrent must be an integer of 64 bits, got 1.5",
			`{"ttl_seconds": 0}`:       "ttl_seconds must be from 1",
			`{"rps": 1, "rps": 2}`:     "invalid json: duplicate name at /rps",
			`[]`:                       "the body must be an object, got [",
			``:                         "invalid json: unexpected EOF",
			`{"rps": 1} {}`:            "invalid json: invalid character '{' after",
			`{"ttl_seconds": 1e30}`:    "ttl_seconds must be an integer of 64 bits, got 1e30",
			`{"max_concurrent": null`:  "invalid json: unexpected EOF",
			`{"max_concurrent": 1e99}`: "max_concurrent must be an integer of 64 bits, got 1e99",
		} {
			if status, answer := s.Ask(http.MethodPut, "/targets/target.test/limits", body); status != 400 || !strings.Contains(answer, want) {
				t.Errorf("%s: %d %s", body, status, answer)
			}
		}
		for _, host := range []string{"a%20b", "target.test:99999", "user@target.test", "*", "a,b", "a..b", "1.2.3.4.5"} {
			if status, answer := s.Ask(http.MethodPost, "/targets/"+host+"/pause", ""); status != 400 || !strings.Contains(answer, "host:port") {
				t.Errorf("%s: %d %s", host, status, answer)
			}
		}
		if status, answer := s.Ask(http.MethodGet, "/targets/nobody.test", ""); status != 404 || !strings.Contains(answer, "nobody.test") {
			t.Errorf("unknown target: %d %s", status, answer)
		}
		if status, answer := s.Ask(http.MethodGet, "/targets", ""); status != 200 || answer != "{\"targets\":[]}\n" {
			t.Errorf("no targets: %d %s", status, answer)
		}
	})
}

// Overrides can last forever and need no job, so their number is capped. Existing ones can still be changed and removed at the cap.
func TestNumberOfOverridesIsCapped(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		const most = 1000
		for i := range most {
			s.Override(http.MethodPost, fmt.Sprintf("/targets/host-%d.test/pause", i), "")
		}
		for range 2 {
			status, h, answer := s.Send(http.MethodPost, "/targets/target.test/pause", nil, nil)
			if status != http.StatusTooManyRequests || h.Get("Retry-After") == "" || !strings.Contains(answer, `"limit_reason":"orders","limit":1000,"current":1000`) {
				t.Fatalf("one more: %d %v %s", status, h, answer)
			}
			s.Node.Kill(nodetest.ProcessDeath)
			s.Node.Start()
		}
		s.Override(http.MethodPost, "/targets/target.test/resume", "")
		s.Override(http.MethodPut, "/targets/host-0.test/limits", `{"rps": 1}`)
		s.Override(http.MethodPut, "/targets/host-0.test/limits", `{}`)
		s.Override(http.MethodPost, "/targets/host-0.test/resume", "")
		s.Override(http.MethodPost, "/targets/target.test/pause", "")
	})
}
