package web_test

import (
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// With 256 descriptors, a node has 32 connections, 30 long requests and 24 sockets.
func restartWithFewDescriptors(s *fixture.Stage) {
	s.Node.Stop()
	s.Node.Descriptors = 256
	s.Node.Configure(fixture.OwnPort(node.Route{URL: "http://web.test"}))
	s.Node.Configure(fixture.Takes(1000, 100))
	s.Node.Start()
}

func TestIdleConnectionsMakeRoom(t *testing.T) {
	for name, sent := range map[string]string{
		"silent":       "",
		"slow headers": "GET / HTTP/1.1\r\nHost: one.test\r\n",
		"kept alive":   "GET /ready HTTP/1.1\r\nHost: one.test\r\n\r\n",
		"unread body":  "GET * HTTP/1.1\r\nHost: one.test\r\nContent-Length: 1\r\n\r\n",
		"HTTP/2":       "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\x00\x00\x00\x04\x00\x00\x00\x00\x00",
	} {
		t.Run(name, func(t *testing.T) {
			playService(t, `url: "http://web.test"`, func(t *testing.T, s *fixture.Stage, b *webService) {
				restartWithFewDescriptors(s)
				stream := s.CallPort("GET", "/events")
				defer stream.HangUp()
				time.Sleep(time.Second)
				for range 50 {
					c, err := s.Net.Machine("caller.test").Process().Dial(t.Context(), "tcp", s.RoutePort())
					if err != nil {
						t.Fatal(err)
					}
					defer c.Close()
					io.WriteString(c, sent)
				}
				if c := s.StartViaRequest("GET", "/health", "").Want(t, 200, "ok"); c.Took > 100*time.Millisecond {
					t.Errorf("/health took %v", c.Took)
				}
				if c := s.CallPort("GET", "/").Want(t, 200, ""); c.Took > 3*time.Second || b.streams.Load() != 1 {
					t.Errorf("a new visitor waited %v, and %d streams are open", c.Took, b.streams.Load())
				}
			})
		})
	}
}

func TestLongRequestsLeaveRoomForShortOnes(t *testing.T) {
	playService(t, `url: "http://web.test"`, func(t *testing.T, s *fixture.Stage, _ *webService) {
		restartWithFewDescriptors(s)
		for range 24 {
			defer s.CallPort("GET", "/events").HangUp()
		}
		time.Sleep(time.Minute)
		s.CallPort("GET", "/events").Want(t, 429, "ulimit -n")
		s.CallPort("GET", "/").Want(t, 200, "")
		for range 6 {
			defer s.StartViaRequest("GET", "/via/api/hang", "").HangUp()
		}
		time.Sleep(time.Second)
		s.StartVia().Want(t, 429, `"descriptors"`)
		s.StartViaRequest("GET", "/health", "").Want(t, 200, "ok")
		if _, err := s.Node.Client().Submit(t.Context(), s.Submission()); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Second)
	})
}

func TestPortHasNoDefaultLimitOnStreams(t *testing.T) {
	playService(t, `url: "http://web.test", rps: 1000`, func(t *testing.T, s *fixture.Stage, b *webService) {
		for range 1001 {
			defer s.CallPort("GET", "/events").HangUp()
		}
		time.Sleep(time.Minute)
		if open := b.streams.Load(); open != 1001 {
			t.Errorf("%d streams are open", open)
		}
	})
}

func TestReadinessForSitesIgnoresTheDisk(t *testing.T) {
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.Disk.Resize(s.Node.Disk.Used())
		defer s.Node.Disk.Resize(1 << 30)
		time.Sleep(time.Second)
		s.StartViaRequest("GET", "/ready", "").Want(t, http.StatusServiceUnavailable, "the disk is full")
		if c := s.StartViaRequest("GET", "/ready?for=sites", "").Want(t, 200, "ready"); c.Header["X-Aqueduct-Fullness"] != nil {
			t.Error("the check has measured the store")
		}
		s.StartViaRequest("GET", "/ready?for=site", "").Want(t, 400, "for must be sites")
	})
}
