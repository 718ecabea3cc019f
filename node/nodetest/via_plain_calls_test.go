package nodetest_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func twoServices(c *node.Config) {
	c.Routes = map[string]node.Route{"api": {URLs: "http://target.test http://b.test", MaxConcurrent: 2}}
}

func (s *stage) postPlain(path, body string, headers ...string) *viaCall {
	return s.startViaRequest(http.MethodPost, "/via/api"+path, body, append(headers, "Content-Type", "application/json")...)
}

func TestPlainCallCausesOneRequest(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		b := s.Target("b.test")
		b.Reply(nodetest.Status(404))
		s.target.Reply(nodetest.Status(404))
		s.postPlain("/messages?session_id=7", `{"text":"hi"}`).want(t, 404, "")
		s.postPlain("/files/3", `{}`).want(t, 404, "")
		s.postPlain("/orders", `{"model":"T"}`).want(t, 404, "")
		time.Sleep(time.Minute)
		if got := len(s.target.Requests()) + len(b.Requests()); got != 3 {
			t.Errorf("the backends got %d requests for 3 calls", got)
		}
	}, twoServices)
}

func TestRefusalOfOneChannelDelaysNoOther(t *testing.T) {
	for name, config := range map[string]func(*node.Config){"url": defaultRoute, "pool": twoServices} {
		for _, status := range []int{429, 503} {
			t.Run(fmt.Sprint(name, status), func(t *testing.T) {
				play(t, func(t *testing.T, s *stage) { checkLimitedChannel(t, s, status) }, config)
			})
		}
	}
}

func checkLimitedChannel(t *testing.T, s *stage, status int) {
	b, until := s.Target("b.test"), time.Now().Add(30*time.Second)
	limit := func(r nodetest.Request) nodetest.Reply {
		if strings.Contains(string(r.Body), "busy") && time.Now().Before(until) {
			return nodetest.Status(status).With("Retry-After", "30")
		}
		return nodetest.Text("sent")
	}
	s.target.Answer(limit)
	b.Answer(limit)
	var limited []*viaCall
	for i := range 300 {
		limited = append(limited, s.postPlain("/chat.postMessage", fmt.Sprintf(`{"text":"%d","channel":"busy"}`, i)))
	}
	if got := len(s.target.Requests()) + len(b.Requests()); got > 6 {
		t.Errorf("the limited channel got %d requests", got)
	}
	for _, user := range []string{"", "ada", "", "bob"} {
		if c := s.postPlain("/chat.postMessage", `{"channel":"quiet"}`, "X-Aqueduct-User-Id", user).want(t, 200, ""); c.took > 100*time.Millisecond {
			t.Errorf("another channel waited for %v", c.took)
		}
	}
	wantAllServed(t, limited)
	if late := time.Since(until); late > 3*time.Second {
		t.Errorf("the last call ended %v after the limit", late)
	}
}

func TestOnlyABackendThatFailsAloneIsUnhealthy(t *testing.T) {
	for _, alone := range []bool{false, true} {
		play(t, func(t *testing.T, s *stage) {
			s.Target("b.test").Reply(nodetest.Status(500))
			if !alone {
				s.target.Reply(nodetest.Status(500))
			}
			for i := range 200 {
				s.postPlain(fmt.Sprint("/pages/", i), "").wait()
			}
			if m := poolAt(t, s.node).Members; m[0].Failing != alone || m[1].Failing {
				t.Errorf("alone is %v, and the members are %+v", alone, m)
			}
		}, twoServices)
	}
}
