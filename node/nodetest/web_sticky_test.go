package nodetest_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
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

// visitAsNew sends ten visitors a second, and returns how many have failed and how many the first copy has served.
func (s *stage) visitAsNew(visitors int) (failed, atFirst int) {
	for i := range visitors {
		if c := s.visitAs(fmt.Sprint("visitor-", i), fmt.Sprint("/page/", i)).wait(); c.status != http.StatusOK {
			failed++
		} else if c.body == "a" {
			atFirst++
		}
		time.Sleep(100 * time.Millisecond)
	}
	return failed, atFirst
}

// failUnless serves a copy's name if works allows it. Otherwise it responds with the status, or closes the connection if that is 0.
func failUnless(name string, status int, works func(*http.Request) bool) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		switch {
		case works(r):
			fmt.Fprint(w, name)
		case status == 0:
			panic(http.ErrAbortHandler)
		default:
			w.WriteHeader(status)
		}
	}
}

const twoStickySites = "sticky: true, urls: [http://a.test, http://b.test]"

func TestStickyVisitorsLeaveADeadCopyAndReturn(t *testing.T) {
	for _, status := range []int{502, 503, 0} {
		play(t, func(t *testing.T, s *stage) {
			var repaired atomic.Bool
			defer serveHTTP(t, s.Fleet, "a.test", failUnless("a", status, func(*http.Request) bool { return repaired.Load() }))()
			defer s.serveSessions("b")()
			if failed, _ := s.visitAsNew(30); failed > 1 {
				t.Errorf("%d visitors have failed beside a copy with the status %d", failed, status)
			}
			time.Sleep(10 * time.Second)
			s.wantBackendsUp(1)
			repaired.Store(true)
			time.Sleep(time.Second)
			if failed, atFirst := s.visitAsNew(10); failed > 0 || atFirst == 0 {
				t.Errorf("after the repair, %d visitors have failed and %d have returned", failed, atFirst)
			}
		}, siteInFile(t, twoStickySites))
	}
}

func TestStickyVisitorsLeaveACopyThatServesOnlyItsRoot(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		defer serveHTTP(t, s.Fleet, "a.test", failUnless("a", 503, func(r *http.Request) bool { return r.URL.Path == "/" }))()
		defer s.serveSessions("b")()
		s.visitAsNew(100)
		if failed, _ := s.visitAsNew(30); failed > 2 { // the trials
			t.Errorf("%d of 30 visitors have failed", failed)
		}
	}, siteInFile(t, twoStickySites))
}

func TestStickyVisitorsStayIfTheRootFailsAtEveryCopy(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		for _, name := range []string{"a", "b"} {
			defer serveHTTP(t, s.Fleet, name+".test", failUnless(name, 502, func(r *http.Request) bool { return r.URL.Path != "/" }))()
		}
		for i := range 10 {
			s.visitAs(fmt.Sprint("user-", i), "/").want(t, 502, "")
			time.Sleep(time.Second)
			s.wantBackendsUp(2)
		}
	}, siteInFile(t, twoStickySites))
}

func TestStickySessionsMoveOnlyFromACopyThatStaysDead(t *testing.T) {
	for name, c := range map[string]struct {
		status int
		works  func(r *http.Request, second int) bool
		moved  bool
	}{
		"a restart":           {502, func(_ *http.Request, second int) bool { return second >= 8 }, false},
		"a long overload":     {503, func(r *http.Request, second int) bool { return second >= 15 || second%5 == 4 && r.Method == "GET" }, false},
		"a death":             {502, func(*http.Request, int) bool { return false }, true},
		"a death behind root": {502, func(r *http.Request, _ int) bool { return r.URL.Path == "/" }, true},
	} {
		play(t, func(t *testing.T, s *stage) {
			began := time.Now()
			defer serveHTTP(t, s.Fleet, "a.test", func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/login" {
					w.Header().Set("Set-Cookie", "session=1")
				}
				failUnless("a", c.status, func(r *http.Request) bool {
					return r.URL.Path == "/login" || c.works(r, int(time.Since(began).Seconds()))
				})(w, r)
			})()
			defer s.serveSessions("b")()
			var cookies []string
			for i := range 10 {
				login := s.visitAs(fmt.Sprint("user-", i), "/login").wait()
				ours, _, _ := strings.Cut(login.header.Values("Set-Cookie")[1], ";")
				cookies = append(cookies, ours+"; home="+login.body[:1])
			}
			moved := false
			for i := 0; time.Since(began) < 16*time.Second; i++ {
				got := s.callPort("GET", fmt.Sprint("/page/", i), "X-Aqueduct-User-Id", fmt.Sprint("user-", i%10), "Cookie", cookies[i%10]).wait()
				moved = moved || got.body == "b home=a"
				time.Sleep(100 * time.Millisecond)
			}
			if moved != c.moved {
				t.Errorf("after %s, moved is %t", name, moved)
			}
		}, siteInFile(t, twoStickySites))
	}
}
