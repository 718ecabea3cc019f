package answers_test

import (
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/answers"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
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

func TestBeaconCancelsButCannotResume(t *testing.T) {
	inCluster(t, func(s *site, _, entry, _ *nodetest.Node) {
		p := s.newPage("POST", "events=999").send(entry)
		for _, tt := range []struct {
			action, header, body string
			want                 int
		}{
			{"?next=" + p.id, "", p.secret, 403}, // another site's form could otherwise set a cookie
			{"?next=" + p.id, p.secret, "", 200},
			{"/cancel", "", "two\nlines", 403},
			{"/cancel", "", p.secret, 204},
		} {
			p.body = tt.body
			p.accept(p.do(p.connect(), entry, "POST", answers.PortPrefix+p.id+tt.action, http.Header{"Cookie": {p.cookie}, answers.SecretHeader: {tt.header}}))
			if p.away(0); p.resp.StatusCode != tt.want {
				s.t.Errorf("%+v: got %d", tt, p.resp.StatusCode)
			}
		}
		s.expectBackend(2, 0)
	})
}
