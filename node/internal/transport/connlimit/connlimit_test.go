package connlimit

import (
	"errors"
	"log/slog"
	"net"
	"testing"
	"testing/synctest"
	"time"
)

// pipes is a listener that always has another connection.
type pipes struct{ net.Listener }

func (pipes) Accept() (net.Conn, error) { c, _ := net.Pipe(); return c, nil }
func (pipes) Close() error              { return nil }

func accept(l net.Listener, n int) (conns []*conn) {
	for range n {
		c, _ := l.Accept()
		conns = append(conns, connOf(c))
	}
	return conns
}

func TestLongestIdleConnectionClosesAfterItsGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(32, slog.New(slog.DiscardHandler))
		port := l.PortListener(pipes{})
		conns := accept(port, 14)
		l.setIdle(conns[3], true)
		l.setIdle(conns[5], true)
		start := time.Now()
		time.Sleep(time.Second)
		l.setIdle(conns[1], true)
		l.setIdle(conns[3], false)
		accept(port, 1)
		if took := time.Since(start); took != idleGrace {
			t.Errorf("the new connection was accepted after %v", took)
		}
		for i, c := range conns {
			if c.closed != (i == 5) {
				t.Errorf("connection %d: closed is %t", i, c.closed)
			}
		}
	})
}

func TestFullPortWaitsAndLeavesRoomForTheAPI(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l := New(32, slog.New(slog.DiscardHandler))
		port := l.PortListener(pipes{})
		first := accept(port, 14)[0]
		first.Close()
		first.Close() // frees nothing more
		accept(port, 1)
		time.AfterFunc(time.Minute, func() { port.Close() })
		if _, err := port.Accept(); !errors.Is(err, net.ErrClosed) {
			t.Errorf("a full port returned %v", err)
		}
		accept(l.APIListener(pipes{}), 2)
	})
}

func TestTimeInTheKernelsQueueCountsTowardTheGrace(t *testing.T) {
	for name, tt := range map[string]struct {
		queued time.Duration
		tcp    tcpState
		over   bool
	}{
		"new":                      {0, tcpState{sinceSent: time.Second}, false},
		"silent in the queue":      {time.Minute, tcpState{sinceSent: time.Minute}, true},
		"request not yet read":     {time.Minute, tcpState{sinceSent: time.Minute, unread: true}, false},
		"silent after a handshake": {time.Minute, tcpState{sinceSent: time.Second}, true},
		"handshake from far away":  {time.Minute, tcpState{sinceSent: time.Second, roundTrip: 300 * time.Millisecond}, false},
	} {
		if got := graceIsOver(time.Second, tt.queued, tt.tcp); got != tt.over {
			t.Errorf("%s: got %t", name, got)
		}
	}
}
