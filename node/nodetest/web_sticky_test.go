package nodetest_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func (s *stage) visitAs(user, path string) *viaCall {
	return s.callPort("GET", path, "X-Aqueduct-User-Id", user)
}

// stickyUsers starts two copies, which respond with their names, and returns a user of each.
func (s *stage) stickyUsers() (users map[string]string) {
	for name, server := range map[string]*nodetest.Server{"first": s.target, "second": s.Target("second.test")} {
		server.Answer(func(r nodetest.Request) nodetest.Reply {
			switch r.Path {
			case "/slow":
				return nodetest.Text(name).Late(time.Second)
			case "/bug":
				return nodetest.Status(500).Body(name)
			}
			return nodetest.Text(name).With("X-Copy", name)
		})
	}
	users = make(map[string]string)
	for i := range 10 {
		user := fmt.Sprint("user-", i)
		users[s.visitAs(user, "/").wait().header.Get("X-Copy")] = user
	}
	return users
}

func TestStickyUserMovesOnlyWhileItsBackendIsDown(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		users := s.stickyUsers()
		var slow []*viaCall
		for range 5 {
			slow = append(slow, s.visitAs(users["first"], "/slow"))
		}
		time.Sleep(time.Millisecond)
		s.visitAs(users["second"], "/slow").want(t, 200, "second").wantServedWithin(t, time.Second)
		for _, c := range slow {
			c.want(t, 200, "first").wantServedWithin(t, 5*time.Second)
		}
		for range 6 {
			s.visitAs(users["first"], "/bug").want(t, 500, "first")
		}
		s.target.Stop()
		s.visitAs(users["first"], "/").want(t, 200, "second").wantServedWithin(t, 0)
		s.target.Start()
		time.Sleep(3 * time.Second)
		s.visitAs(users["first"], "/").want(t, 200, "first")
	}, siteInFile(t, twoCopies+", sticky: true, max_concurrent: 1"))
}

func TestStickyUserHasTheSameBackendAtEveryNode(t *testing.T) {
	config := siteInFile(t, twoCopies+", sticky: true")
	play(t, func(t *testing.T, s *stage) {
		users := s.stickyUsers()
		s.node = s.Node("another", config)
		for name, user := range users {
			s.visitAs(user, "/").want(t, 200, name)
			s.visitAs(user, "/").want(t, 200, name)
		}
	}, config)
}

func TestOverlappingCallsOfAStickyUserReturnTogetherAfterACrash(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		user := s.stickyUsers()["first"]
		for range 5 {
			s.callPort("POST", "/slow", "X-Aqueduct-User-Id", user)
		}
		time.Sleep(time.Second / 2)
		s.target.Stop()
		time.Sleep(time.Second)
		s.target.Start()
		time.Sleep(10 * time.Second)
		for _, c := range []*viaCall{s.visitAs(user, "/slow"), s.visitAs(user, "/slow")} {
			c.want(t, 200, "first")
		}
	}, siteInFile(t, twoCopies+", sticky: true"))
}

// serveSessions starts a copy that sets a cookie at /login, and responds with its name and the request's cookies.
func (s *stage) serveSessions(name string) (stop func()) {
	return serveHTTP(s.t, s.Fleet, name+".test", func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/login":
			w.Header().Set("Set-Cookie", "session=1")
		case "/crash":
			panic(http.ErrAbortHandler)
		}
		fmt.Fprint(w, name, " ", r.Header.Get("Cookie"))
	})
}

func TestStickyCookieKeepsSessionsWhenACopyJoinsOrAPageCrashes(t *testing.T) {
	const twoSites = "sticky: true, urls: [http://a.test, http://b.test"
	play(t, func(t *testing.T, s *stage) {
		stopA := s.serveSessions("a")
		defer s.serveSessions("b")()
		defer s.serveSessions("c")()
		type visitor struct{ name, cookie, copy string }
		var visitors []visitor
		for i := range 12 {
			name := fmt.Sprint("user-", i)
			c := s.visitAs(name, "/login").wait()
			ours, _, _ := strings.Cut(c.header.Values("Set-Cookie")[1], ";")
			visitors = append(visitors, visitor{name, "session=1; " + ours, c.body[:1]})
		}
		s.node = s.Node("another", siteInFile(t, twoSites+", http://c.test]"))
		visit := func(v visitor, path string) *viaCall {
			return s.callPort("GET", path, "X-Aqueduct-User-Id", v.name, "Cookie", v.cookie).wait()
		}
		for _, v := range visitors {
			if c := visit(v, "/"); c.body != v.copy+" session=1" || c.header["Set-Cookie"] != nil {
				t.Errorf("%+v got %q and %v", v, c.body, c.header)
			}
			visit(v, "/crash").want(t, 502, "")
		}
		stopA()
		for _, v := range visitors {
			if c := visit(v, "/"); c.status != 200 || v.copy == "b" && c.body[0] != 'b' {
				t.Errorf("without the copy a, %+v got %d %q", v, c.status, c.body)
			}
		}
	}, siteInFile(t, twoSites+"]"))
}
