package nodetest_test

import (
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
)

// With 256 descriptors, a node has 32 connections, 30 long requests and 24 sockets.
func (s *stage) restartWithFewDescriptors() {
	s.node.Stop()
	s.node.Descriptors = 256
	s.node.Configure(ownPort(node.Route{URL: "http://web.test"}))
	s.node.Configure(takes(1000, 100))
	s.node.Start()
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
			playService(t, `url: "http://web.test"`, func(t *testing.T, s *stage, b *webService) {
				s.restartWithFewDescriptors()
				stream := s.callPort("GET", "/events")
				defer stream.hangUp()
				time.Sleep(time.Second)
				for range 50 {
					c, err := s.Net.Machine("caller.test").Process().Dial(t.Context(), "tcp", s.routePort())
					if err != nil {
						t.Fatal(err)
					}
					defer c.Close()
					io.WriteString(c, sent)
				}
				if c := s.startViaRequest("GET", "/health", "").want(t, 200, "ok"); c.took > 100*time.Millisecond {
					t.Errorf("/health took %v", c.took)
				}
				if c := s.callPort("GET", "/").want(t, 200, ""); c.took > 3*time.Second || b.streams.Load() != 1 {
					t.Errorf("a new visitor waited %v, and %d streams are open", c.took, b.streams.Load())
				}
			})
		})
	}
}

func TestLongRequestsLeaveRoomForShortOnes(t *testing.T) {
	playService(t, `url: "http://web.test"`, func(t *testing.T, s *stage, _ *webService) {
		s.restartWithFewDescriptors()
		for range 24 {
			defer s.callPort("GET", "/events").hangUp()
		}
		time.Sleep(time.Minute)
		s.callPort("GET", "/events").want(t, 429, "ulimit -n")
		s.callPort("GET", "/").want(t, 200, "")
		for range 6 {
			defer s.startViaRequest("GET", "/via/api/hang", "").hangUp()
		}
		time.Sleep(time.Second)
		s.startVia().want(t, 429, `"descriptors"`)
		s.startViaRequest("GET", "/health", "").want(t, 200, "ok")
		if _, err := s.node.Client().Submit(t.Context(), s.submission()); err != nil {
			t.Error(err)
		}
		time.Sleep(time.Second)
	})
}

func TestPortHasNoDefaultLimitOnStreams(t *testing.T) {
	playService(t, `url: "http://web.test", rps: 1000`, func(t *testing.T, s *stage, b *webService) {
		for range 1001 {
			defer s.callPort("GET", "/events").hangUp()
		}
		time.Sleep(time.Minute)
		if open := b.streams.Load(); open != 1001 {
			t.Errorf("%d streams are open", open)
		}
	})
}

func TestReadinessForSitesIgnoresTheDisk(t *testing.T) {
	play(t, func(t *testing.T, s *stage) {
		s.node.Disk.Resize(s.node.Disk.Used())
		defer s.node.Disk.Resize(1 << 30)
		time.Sleep(time.Second)
		s.startViaRequest("GET", "/ready", "").want(t, http.StatusServiceUnavailable, "the disk is full")
		if c := s.startViaRequest("GET", "/ready?for=sites", "").want(t, 200, "ready"); c.header["X-Aqueduct-Fullness"] != nil {
			t.Error("the check has measured the store")
		}
		s.startViaRequest("GET", "/ready?for=site", "").want(t, 400, "for must be sites")
	})
}
