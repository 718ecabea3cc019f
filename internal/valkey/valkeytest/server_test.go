package valkeytest_test

import (
	"net"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

// FreePort never repeats a port, so a stopped server gets its port back even if other servers start.
func TestFreePortNeverRepeats(t *testing.T) {
	given := map[int]bool{}
	for range 400 { // out of 8000, enough for random picks to collide
		port := valkeytest.FreePort(t)
		if given[port] {
			t.Errorf("port %d comes twice", port)
		}
		given[port] = true
	}
}

// Restart waits for a port that is briefly in use.
func TestRestartWaitsForBusyPort(t *testing.T) {
	s := valkeytest.Start(t)
	s.Do("SET", "k", "v")
	s.Kill()
	l, err := net.Listen("tcp", s.Addr)
	if err != nil {
		t.Fatal(err)
	}
	time.AfterFunc(300*time.Millisecond, func() { l.Close() })
	s.Restart()
	if got := s.Get("k"); got != "" {
		t.Errorf("a server that keeps nothing has %q", got)
	}
}
