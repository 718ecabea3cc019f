package nodetest_test

import (
	"net/http"
	"net/http/httptrace"
	"net/textproto"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const noBalance = `{"error":{"code":"1113","message":"Insufficient balance. Please recharge."}}`

func TestViaPassesOnARejectionWhoseWaitIsTooLong(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Status(429).With("Retry-After", "200000").With("X-Request-Id", "r1").Body("come back on Monday"))
		c := s.startVia().want(t, 429, "come back on Monday")
		if h := c.header; c.took > 10*time.Millisecond || h.Get("Retry-After") != "200000" || h.Get("X-Request-Id") != "r1" || c.id() != "" {
			t.Errorf("got %v after %v", h, c.took)
		}
		s.wantJobs("")
	}, defaultRoute)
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
				play(t, func(t *testing.T, s *stage) {
					if tt.used {
						s.askModel("m").want(t, 200, "")
					}
					s.target.Reply(tt.reply)
					start := time.Now()
					for range 3 { // as an SDK retries
						for _, c := range s.burst(calls, "m") {
							if c.wait(); c.status < 429 || strings.Contains(c.body, "aquifer") {
								t.Fatalf("got %d %s", c.status, c.body)
							}
						}
						time.Sleep(time.Second)
					}
					if took := time.Since(start) - time.Second; took > 15*time.Second {
						t.Errorf("%d calls: the last error came after %v", calls, took)
					}
					s.target.Reply(nodetest.Text("done"))
					wantAll(t, s.burst(calls, "m"), 200, "done", 10*time.Millisecond)
				}, defaultRoute)
			})
		}
	}
}

func TestViaReportsATargetThatIsDownWithinSeconds(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Stop()
		wantAll(t, s.burst(30, "m"), 502, "connect_refused", 9*time.Second)
		wantAll(t, s.burst(30, "m"), 502, "connect_refused", 10*time.Millisecond) // an SDK's retries
		s.target.Start()
		wantAll(t, s.burst(30, "m"), 200, "", 10*time.Millisecond)
	}, defaultRoute)
}

func TestViaOutlastsAWindowThatStatesNoWait(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.askModel("m").want(t, 200, "")
		s.target.Reply(nodetest.Status(429).Body("Too Many Requests"))
		calls := s.burst(30, "m")
		time.Sleep(58 * time.Second)
		s.target.Reply(nodetest.Text("done"))
		wantAll(t, calls, 200, "done", 80*time.Second)
	}, defaultRoute)
}

func TestViaPassesOnTheRejectionOfOneCallAmongAcceptedOnes(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Answer(func(r nodetest.Request) nodetest.Reply {
			if r.Header.Get("Large") != "" {
				return nodetest.Status(429).Body(`{"message":"The prompt is above your plan's allowance"}`)
			}
			return nodetest.Text("done")
		})
		large := s.burst(1, "m", "Large", "1")
		for range 30 {
			wantAll(t, s.burst(1, "m"), 200, "done", 10*time.Millisecond)
			time.Sleep(500 * time.Millisecond)
		}
		wantAll(t, large, 429, "allowance", 15*time.Second)
	}, defaultRoute)
}

func TestViaStartsNoCallThatWouldOutlastItsClient(t *testing.T) {
	for _, header := range []string{"X-Stainless-Read-Timeout", "X-Stainless-Timeout", "X-Server-Timeout"} {
		play(t, func(t *testing.T, s *stage) {
			s.target.Reply(nodetest.Text("done").Late(3 * time.Second))
			calls := s.burst(40, "m", header, "10.0")
			wantAll(t, calls[:24], 200, "done", 10*time.Second)
			wantAll(t, calls[24:], 429, "client_timeout", 7*time.Second)
			if h := calls[39].header; h.Get("X-Should-Retry") != "" || h.Get("Retry-After") != "4" {
				t.Errorf("an SDK should retry when the queue has moved, but got %v", h)
			}
			s.wantTargetRequests(24)
		}, route(0), takes(1000, 8))
	}
}

// Under lasting overload every call starts as late as it may. One in eight is long, so the upper quartile does not cover it.
func TestViaLearnsFromCallsThatOutlastTheirClients(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Answer(func(r nodetest.Request) nodetest.Reply {
			if r.N%8 == 0 {
				return nodetest.Text("done").Late(3 * time.Second)
			}
			return nodetest.Text("done").Late(500 * time.Millisecond)
		})
		var calls []*viaCall
		for range 400 {
			call := s.startVia("X-Stainless-Timeout", "10")
			calls = append(calls, call)
			time.AfterFunc(10*time.Second, call.hangUp)
			time.Sleep(200 * time.Millisecond)
		}
		timedOut := 0
		for _, call := range calls {
			if <-call.done; call.err != nil {
				timedOut++
			}
		}
		if sent := len(s.target.Requests()); sent < 190 || timedOut > 3 {
			t.Errorf("%d of the %d calls that were sent outlasted their clients", timedOut, sent)
		}
	}, route(0), takes(1000, 2))
}

func TestViaSendsACallWithAShortTimeoutThatNeedNotWait(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.target.Reply(nodetest.Text("slow").Late(990*time.Millisecond), nodetest.Text("slower").Late(time.Minute), nodetest.Text("done"))
		for _, timeout := range []string{"NOT_GIVEN", "0", "1", "1e400", "NaN", "-1"} {
			s.askModel("m", "X-Stainless-Timeout", timeout).want(t, 200, "")
		}
	}, defaultRoute)
}

// postAs sends a call with the given headers, and returns its status and the number of interim responses.
func (s *stage) postAs(header http.Header) (status, interim int) {
	s.t.Helper()
	trace := &httptrace.ClientTrace{Got1xxResponse: func(int, textproto.MIMEHeader) error { interim++; return nil }}
	req, err := http.NewRequestWithContext(httptrace.WithClientTrace(s.t.Context(), trace), http.MethodPost, s.node.URL()+"/via/api/chat", nil)
	if err != nil {
		s.t.Fatal(err)
	}
	req.Header = header
	resp, err := s.Transport("caller.test").RoundTrip(req)
	if err != nil {
		s.t.Fatal(err)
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
			play(t, func(t *testing.T, s *stage) {
				s.target.Reply(nodetest.Status(429).With("Retry-After", "280"), nodetest.Text("done").Late(40*time.Second))
				if status, interim := s.postAs(tt.header); status != tt.status || interim != tt.interim {
					t.Errorf("got %d after %d interim responses", status, interim)
				}
			}, defaultRoute)
		})
	}
}
