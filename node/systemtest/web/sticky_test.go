package web_test

import (
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func visitAs(s *fixture.Stage, user, path string) *fixture.ViaCall {
	return s.CallPort("GET", path, "X-Aqueduct-User-Id", user)
}

// stickyUsers starts two copies, which respond with their names, and returns a user of each.
func stickyUsers(s *fixture.Stage) (users map[string]string) {
	for name, server := range map[string]*nodetest.Server{"first": s.Target, "second": s.Fleet.Target("second.test")} {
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
		users[visitAs(s, user, "/").Wait().Header.Get("X-Copy")] = user
	}
	return users
}

func TestStickyUserMovesOnlyWhileItsBackendIsDown(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		users := stickyUsers(s)
		var slow []*fixture.ViaCall
		for range 5 {
			slow = append(slow, visitAs(s, users["first"], "/slow"))
		}
		time.Sleep(time.Millisecond)
		visitAs(s, users["second"], "/slow").Want(t, 200, "second").WantServedWithin(t, time.Second)
		for _, c := range slow {
			c.Want(t, 200, "first").WantServedWithin(t, 5*time.Second)
		}
		for range 6 {
			visitAs(s, users["first"], "/bug").Want(t, 500, "first")
		}
		s.Target.Stop()
		visitAs(s, users["first"], "/").Want(t, 200, "second").WantServedWithin(t, 0)
		s.Target.Start()
		time.Sleep(3 * time.Second)
		visitAs(s, users["first"], "/").Want(t, 200, "first")
	}, siteInFile(t, twoCopies+", sticky: true, max_concurrent: 1"))
}

func TestStickyUserHasTheSameBackendAtEveryNode(t *testing.T) {
	config := siteInFile(t, twoCopies+", sticky: true")
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		users := stickyUsers(s)
		s.Node = s.Fleet.Node("another", config)
		for name, user := range users {
			visitAs(s, user, "/").Want(t, 200, name)
			visitAs(s, user, "/").Want(t, 200, name)
		}
	}, config)
}

func TestOverlappingCallsOfAStickyUserReturnTogetherAfterACrash(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		user := stickyUsers(s)["first"]
		for range 5 {
			s.CallPort("POST", "/slow", "X-Aqueduct-User-Id", user)
		}
		time.Sleep(time.Second / 2)
		s.Target.Stop()
		time.Sleep(time.Second)
		s.Target.Start()
		time.Sleep(10 * time.Second)
		for _, c := range []*fixture.ViaCall{visitAs(s, user, "/slow"), visitAs(s, user, "/slow")} {
			c.Want(t, 200, "first")
		}
	}, siteInFile(t, twoCopies+", sticky: true"))
}

// serveSessions starts a copy that sets a cookie at /login, and responds with its name and the request's cookies.
func serveSessions(s *fixture.Stage, name string) (stop func()) {
	return fixture.StartServer(s.T, s.Fleet, name+".test", func(w http.ResponseWriter, r *http.Request) {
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
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		stopA := serveSessions(s, "a")
		defer serveSessions(s, "b")()
		defer serveSessions(s, "c")()
		type visitor struct{ name, cookie, copy string }
		var visitors []visitor
		for i := range 12 {
			name := fmt.Sprint("user-", i)
			c := visitAs(s, name, "/login").Wait()
			ours, _, _ := strings.Cut(c.Header.Values("Set-Cookie")[1], ";")
			visitors = append(visitors, visitor{name, "session=1; " + ours, c.Body[:1]})
		}
		s.Node = s.Fleet.Node("another", siteInFile(t, twoSites+", http://c.test]"))
		visit := func(v visitor, path string) *fixture.ViaCall {
			return s.CallPort("GET", path, "X-Aqueduct-User-Id", v.name, "Cookie", v.cookie).Wait()
		}
		for _, v := range visitors {
			if c := visit(v, "/"); c.Body != v.copy+" session=1" || c.Header["Set-Cookie"] != nil {
				t.Errorf("%+v got %q and %v", v, c.Body, c.Header)
			}
			visit(v, "/crash").Want(t, 502, "")
		}
		stopA()
		for _, v := range visitors {
			if c := visit(v, "/"); c.Status != 200 || v.copy == "b" && c.Body[0] != 'b' {
				t.Errorf("without the copy a, %+v got %d %q", v, c.Status, c.Body)
			}
		}
	}, siteInFile(t, twoSites+"]"))
}

// visitAsNew sends ten visitors a second, and returns how many have failed and how many the first copy has served.
func visitAsNew(s *fixture.Stage, visitors int) (failed, atFirst int) {
	for i := range visitors {
		if c := visitAs(s, fmt.Sprint("visitor-", i), fmt.Sprint("/page/", i)).Wait(); c.Status != http.StatusOK {
			failed++
		} else if c.Body == "a" {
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
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			var repaired atomic.Bool
			defer fixture.StartServer(t, s.Fleet, "a.test", failUnless("a", status, func(*http.Request) bool { return repaired.Load() }))()
			defer serveSessions(s, "b")()
			if failed, _ := visitAsNew(s, 30); failed > 1 {
				t.Errorf("%d visitors have failed beside a copy with the status %d", failed, status)
			}
			time.Sleep(10 * time.Second)
			wantBackendsUp(s, 1)
			repaired.Store(true)
			time.Sleep(time.Second)
			if failed, atFirst := visitAsNew(s, 10); failed > 0 || atFirst == 0 {
				t.Errorf("after the repair, %d visitors have failed and %d have returned", failed, atFirst)
			}
		}, siteInFile(t, twoStickySites))
	}
}

func TestStickyVisitorsLeaveACopyThatServesOnlyItsRoot(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		defer fixture.StartServer(t, s.Fleet, "a.test", failUnless("a", 503, func(r *http.Request) bool { return r.URL.Path == "/" }))()
		defer serveSessions(s, "b")()
		visitAsNew(s, 100)
		if failed, _ := visitAsNew(s, 30); failed > 2 { // the trials
			t.Errorf("%d of 30 visitors have failed", failed)
		}
	}, siteInFile(t, twoStickySites))
}

func TestStickyVisitorsStayIfTheRootFailsAtEveryCopy(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for _, name := range []string{"a", "b"} {
			defer fixture.StartServer(t, s.Fleet, name+".test", failUnless(name, 502, func(r *http.Request) bool { return r.URL.Path != "/" }))()
		}
		for i := range 10 {
			visitAs(s, fmt.Sprint("user-", i), "/").Want(t, 502, "")
			time.Sleep(time.Second)
			wantBackendsUp(s, 2)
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
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			began := time.Now()
			defer fixture.StartServer(t, s.Fleet, "a.test", func(w http.ResponseWriter, r *http.Request) {
				if r.URL.Path == "/login" {
					w.Header().Set("Set-Cookie", "session=1")
				}
				failUnless("a", c.status, func(r *http.Request) bool {
					return r.URL.Path == "/login" || c.works(r, int(time.Since(began).Seconds()))
				})(w, r)
			})()
			defer serveSessions(s, "b")()
			var cookies []string
			for i := range 10 {
				login := visitAs(s, fmt.Sprint("user-", i), "/login").Wait()
				ours, _, _ := strings.Cut(login.Header.Values("Set-Cookie")[1], ";")
				cookies = append(cookies, ours+"; home="+login.Body[:1])
			}
			moved := false
			for i := 0; time.Since(began) < 16*time.Second; i++ {
				got := s.CallPort("GET", fmt.Sprint("/page/", i), "X-Aqueduct-User-Id", fmt.Sprint("user-", i%10), "Cookie", cookies[i%10]).Wait()
				moved = moved || got.Body == "b home=a"
				time.Sleep(100 * time.Millisecond)
			}
			if moved != c.moved {
				t.Errorf("after %s, moved is %t", name, moved)
			}
		}, siteInFile(t, twoStickySites))
	}
}
