package answers_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestLoggedURLsAndHeadersGiveNoAccess(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		p := s.newPage("GET", "events=9").send(n).read(1)
		logged := *p
		p.away(time.Second).resume(n, 200)
		for _, secret := range []string{logged.secret, p.id, answers.Hash(p.secret), ""} {
			other := logged
			other.secret = secret
			other.cancel(n, 403).resume(n, 403)
		}
		logged.send(n).expectHeader(answers.RepeatHeader, "true").expectHeader("Set-Cookie", "")
		p.expectWhole(events(9, 0)).expectBackend(1, 0)
	})
}

func TestOnlyAnEqualPOSTJoins(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		p := s.newPage("POST", "think=3&events=2").start(n).away(0).send(n)
		p.expectHeader("Set-Cookie", "login=rotated").expectWhole(events(2, 0)).expectBackend(1, 0)
		for i, change := range []func(*page){
			func(p *page) { p.body = "other" }, func(p *page) { p.cookie = "login=eve" },
			func(p *page) { p.machine = "laptop.test" }, func(p *page) { p.query += "&other" },
		} {
			other := *p
			other.text = ""
			change(&other)
			other.send(n).expectHeader(answers.NodeHeader, "").expectWhole(events(2, 0)).expectBackend(2+i, 0)
		}
		p.resume(n, 200)
	})
}

func TestPortChecksAResumeAndAcceptsAPOST(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		p := s.newPage("POST", "events=1").send(n)
		resume := p.id + "?next=" + p.id // keeps the secret
		for target, want := range map[string]int{
			resume: 200, resume + "&offset=999": 409, resume + "&offset=-1": 400, p.id: 400, "../cluster/traffic": 400, resume + "&node=other": 404,
		} {
			resp, err := p.do(p.connect(), n, "POST", answers.PortPrefix+target, http.Header{answers.SecretHeader: {p.secret}})
			if err != nil || resp.StatusCode != want {
				s.t.Errorf("%s: got %v and %v, want %d", target, resp, err, want)
			}
		}
	})
}

func TestUsersWithTokensResumeOnlyTheirOwnAnswersFromAPool(t *testing.T) {
	atOneNode(t, func(s *site, n *nodetest.Node) {
		s.Net.Point("twin.test", s.Net.Machine("backend.test"))
		s.newPage("POST", "events=9").send(n).resume(n, 404).expectBackend(0, 0)
		ada := s.newPage("POST", "events=9")
		bob := *ada
		ada.token, bob.token = "token-of-ada", "token-of-bob"
		ada.send(n).read(1).away(0)
		bob.send(n).expectHeader(answers.NodeHeader, "").expectWhole(events(9, 0))
		ada.resume(n, 200).expectWhole(events(9, 0)).expectBackend(2, 0)
		n.Stop()
		n.Start()
		ada.resume(n, 410)
	}, fixture.WithUserTokens, func(c *node.Config) {
		c.Routes["chat"] = node.Route{URLs: "http://backend.test http://twin.test", Listen: ":3000", Replay: true}
	})
}
