package models_test

import (
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const noBalance = `{"error":{"code":"1113","message":"Insufficient balance. Please recharge."}}`

func TestViaPassesOnARejectionWhoseWaitIsTooLong(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Status(429).With("Retry-After", "200000").With("X-Request-Id", "r1").Body("come back on Monday"))
		c := s.StartVia().Want(t, 429, "come back on Monday")
		if h := c.Header; c.Took > 10*time.Millisecond || h.Get("Retry-After") != "200000" || h.Get("X-Request-Id") != "r1" || c.ID() != "" {
			t.Errorf("got %v after %v", h, c.Took)
		}
		s.WantJobs("")
	}, fixture.DefaultRoute)
}

func TestViaPassesOnALastingRejectionInAnUnknownDialect(t *testing.T) {
	for name, tt := range map[string]struct {
		reply nodetest.Reply
		used  bool // the key has had a success
	}{
		"no balance":               {nodetest.Status(429).Body(noBalance), false},
		"no balance, used key":     {nodetest.Status(429).Body(noBalance), true},
		"no balance, a short wait": {nodetest.Status(429).Body(noBalance).With("Retry-After", "1"), true},
		"other language":           {nodetest.Status(429).Body(`{"msg":"余额不足"}`), true},
		"plain text":               {nodetest.Status(429).Body("Your trial has ended"), true},
		"monthly limit":            {nodetest.Status(429).Body(`{"message":"Monthly rate limit exceeded"}`), true},
		"no body":                  {nodetest.Status(429), false},
		"overloaded":               {nodetest.Status(529).Body(`{"error":{"message":"Overloaded"}}`), true},
	} {
		for _, calls := range []int{1, 40} {
			t.Run(name, func(t *testing.T) {
				fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
					if tt.used {
						s.AskModel("m").Want(t, 200, "")
					}
					s.Target.Reply(tt.reply)
					start := time.Now()
					for range 3 { // as an SDK retries
						for _, c := range s.Burst(calls, "m") {
							if c.Wait(); c.Status < 429 || strings.Contains(c.Body, "aquifer") {
								t.Fatalf("got %d %s", c.Status, c.Body)
							}
						}
						time.Sleep(time.Second)
					}
					if took := time.Since(start) - time.Second; took > 15*time.Second {
						t.Errorf("%d calls: the last error came after %v", calls, took)
					}
					s.Target.Reply(nodetest.Text("done"))
					fixture.WantAll(t, s.Burst(calls, "m"), 200, "done", 10*time.Millisecond)
				}, fixture.DefaultRoute)
			})
		}
	}
}

func TestViaReportsATargetThatIsDownWithinSeconds(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Stop()
		fixture.WantAll(t, s.Burst(30, "m"), 502, "connect_refused", 9*time.Second)
		fixture.WantAll(t, s.Burst(30, "m"), 502, "connect_refused", 10*time.Millisecond) // an SDK's retries
		s.Target.Start()
		fixture.WantAll(t, s.Burst(30, "m"), 200, "", 10*time.Millisecond)
	}, fixture.DefaultRoute)
}

func TestViaOutlastsAWindowThatStatesNoWait(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.AskModel("m").Want(t, 200, "")
		s.Target.Reply(nodetest.Status(429).Body("Too Many Requests"))
		calls := s.Burst(30, "m")
		time.Sleep(58 * time.Second)
		s.Target.Reply(nodetest.Text("done"))
		fixture.WantAll(t, calls, 200, "done", 80*time.Second)
	}, fixture.DefaultRoute)
}

func TestViaPassesOnTheRejectionOfOneCallAmongAcceptedOnes(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
			if r.Header.Get("Large") != "" {
				return nodetest.Status(429).Body(`{"message":"The prompt is above your plan's allowance"}`)
			}
			return nodetest.Text("done")
		})
		large := s.Burst(1, "m", "Large", "1")
		for range 30 {
			fixture.WantAll(t, s.Burst(1, "m"), 200, "done", 10*time.Millisecond)
			time.Sleep(500 * time.Millisecond)
		}
		fixture.WantAll(t, large, 429, "allowance", 15*time.Second)
	}, fixture.DefaultRoute)
}

func TestViaStartsNoCallThatWouldOutlastItsClient(t *testing.T) {
	for _, header := range []string{"X-Stainless-Read-Timeout", "X-Stainless-Timeout", "X-Server-Timeout"} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.Target.Reply(nodetest.Text("done").Late(3 * time.Second))
			calls := s.Burst(40, "m", header, "10.0")
			fixture.WantAll(t, calls[:24], 200, "done", 10*time.Second)
			fixture.WantAll(t, calls[24:], 429, "client_timeout", 7*time.Second)
			if h := calls[39].Header; h.Get("X-Should-Retry") != "" || h.Get("Retry-After") != "4" {
				t.Errorf("an SDK should retry when the queue has moved, but got %v", h)
			}
			s.WantTargetRequests(24)
		}, fixture.Route(0), fixture.Takes(1000, 8))
	}
}

// Under lasting overload every call starts as late as it may. One in eight is long, so the upper quartile does not cover it.
func TestViaLearnsFromCallsThatOutlastTheirClients(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Answer(func(r nodetest.Request) nodetest.Reply {
			if r.N%8 == 0 {
				return nodetest.Text("done").Late(3 * time.Second)
			}
			return nodetest.Text("done").Late(500 * time.Millisecond)
		})
		var calls []*fixture.ViaCall
		for range 400 {
			call := s.StartVia("X-Stainless-Timeout", "10")
			calls = append(calls, call)
			time.AfterFunc(10*time.Second, call.HangUp)
			time.Sleep(200 * time.Millisecond)
		}
		timedOut := 0
		for _, call := range calls {
			if <-call.Done; call.Err != nil {
				timedOut++
			}
		}
		if sent := len(s.Target.Requests()); sent < 190 || timedOut > 3 {
			t.Errorf("%d of the %d calls that were sent outlasted their clients", timedOut, sent)
		}
	}, fixture.Route(0), fixture.Takes(1000, 2))
}

func TestViaSendsACallWithAShortTimeoutThatNeedNotWait(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Target.Reply(nodetest.Text("slow").Late(990*time.Millisecond), nodetest.Text("slower").Late(time.Minute), nodetest.Text("done"))
		for _, timeout := range []string{"NOT_GIVEN", "0", "1", "1e400", "NaN", "-1"} {
			s.AskModel("m", "X-Stainless-Timeout", timeout).Want(t, 200, "")
		}
	}, fixture.DefaultRoute)
}

// postAs sends a call with the given headers, and returns its status and the number of interim responses.
func postAs(s *fixture.Stage, header http.Header) (status, interim int) {
	s.T.Helper()
	trace := &httptrace.ClientTrace{Got1xxResponse: func(int, textproto.MIMEHeader) error { interim++; return nil }}
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(s.T.Context(), trace), http.MethodPost, s.Node.URL()+"/via/api/chat", nil)
	if err != nil {
		s.T.Fatal(err)
	}
	req.Header = header
	resp, err := s.Transport("caller.test").RoundTrip(req)
	if err != nil {
		s.T.Fatal(err)
	}
	_ = resp.Body.Close()
	return resp.StatusCode, interim
}

func TestViaKeepsNodesFetchWaitingWhereThatIsSafe(t *testing.T) {
	fetch := func(more ...string) http.Header {
		h := http.Header{"Sec-Fetch-Mode": {"cors"}, "Accept-Language": {"*"}, "Connection": {"keep-alive"}}
		for i := 0; i < len(more); i += 2 {
			h.Set(more[i], more[i+1])
		}
		return h
	}
	for name, tt := range map[string]struct {
		header          http.Header
		status, interim int
	}{
		"fetch":                {fetch(), 200, 16},
		"fetch behind a proxy": {fetch("X-Forwarded-For", "192.0.2.1"), 429, 0},
		"fetch behind nginx":   {fetch("Connection", "close"), 429, 0},
		"PyGithub":             {http.Header{"User-Agent": {"PyGithub/Python"}, "Connection": {"keep-alive"}}, 429, 0},
		"another client":       {http.Header{"Connection": {"keep-alive"}}, 200, 0},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				s.Target.Reply(nodetest.Status(429).With("Retry-After", "280"), nodetest.Text("done").Late(40*time.Second))
				if status, interim := postAs(s, tt.header); status != tt.status || interim != tt.interim {
					t.Errorf("got %d after %d interim responses", status, interim)
				}
			}, fixture.DefaultRoute)
		})
	}
}
