package web_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func twoServices(c *node.Config) {
	c.Routes = map[string]node.Route{"api": {URLs: "http://target.test http://b.test", MaxConcurrent: 2}}
}

func TestPlainCallCausesOneRequest(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		b := s.Fleet.Target("b.test")
		b.Reply(nodetest.Status(404))
		s.Target.Reply(nodetest.Status(404))
		s.PostPlain("/messages?session_id=7", `{"text":"hi"}`).Want(t, 404, "")
		s.PostPlain("/files/3", `{}`).Want(t, 404, "")
		s.PostPlain("/orders", `{"model":"T"}`).Want(t, 404, "")
		time.Sleep(time.Minute)
		if got := len(s.Target.Requests()) + len(b.Requests()); got != 3 {
			t.Errorf("the backends got %d requests for 3 calls", got)
		}
	}, twoServices)
}

func TestRefusalOfOneChannelDelaysNoOther(t *testing.T) {
	for name, config := range map[string]func(*node.Config){"url": fixture.DefaultRoute, "pool": twoServices} {
		for _, status := range []int{429, 503} {
			t.Run(fmt.Sprint(name, status), func(t *testing.T) {
				fixture.Play(t, func(t *testing.T, s *fixture.Stage) { checkLimitedChannel(t, s, status) }, config)
			})
		}
	}
}

func checkLimitedChannel(t *testing.T, s *fixture.Stage, status int) {
	b, until := s.Fleet.Target("b.test"), time.Now().Add(30*time.Second)
	limit := func(r nodetest.Request) nodetest.Reply {
		if strings.Contains(string(r.Body), "busy") && time.Now().Before(until) {
			return nodetest.Status(status).With("Retry-After", "30")
		}
		return nodetest.Text("sent")
	}
	s.Target.Answer(limit)
	b.Answer(limit)
	var limited []*fixture.ViaCall
	for i := range 300 {
		limited = append(limited, s.PostPlain("/chat.postMessage", fmt.Sprintf(`{"text":"%d","channel":"busy"}`, i)))
	}
	if got := len(s.Target.Requests()) + len(b.Requests()); got > 6 {
		t.Errorf("the limited channel got %d requests", got)
	}
	for _, user := range []string{"", "ada", "", "bob"} {
		if c := s.PostPlain("/chat.postMessage", `{"channel":"quiet"}`, "X-Aqueduct-User-Id", user).Want(t, 200, ""); c.Took > 100*time.Millisecond {
			t.Errorf("another channel waited for %v", c.Took)
		}
	}
	fixture.WantAllServed(t, limited)
	if late := time.Since(until); late > 3*time.Second {
		t.Errorf("the last call ended %v after the limit", late)
	}
}

func TestOnlyABackendThatFailsAloneIsUnhealthy(t *testing.T) {
	for _, alone := range []bool{false, true} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			s.Fleet.Target("b.test").Reply(nodetest.Status(500))
			if !alone {
				s.Target.Reply(nodetest.Status(500))
			}
			for i := range 200 {
				s.PostPlain(fmt.Sprint("/pages/", i), "").Wait()
			}
			if m := fixture.PoolAt(t, s.Node).Members; m[0].Failing != alone || m[1].Failing {
				t.Errorf("alone is %v, and the members are %+v", alone, m)
			}
		}, twoServices)
	}
}
