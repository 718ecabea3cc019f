package nodetest_test

import (
	"fmt"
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
