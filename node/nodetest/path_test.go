package nodetest_test

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestPathKeepsOrderWhenItsLatencyFalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, began := connect(t), time.Now()
		x.net.SetPath(x.a, x.b, nodetest.Path{Latency: time.Second})
		write(t, x.near, "slow ")
		x.net.SetPath(x.a, x.b, nodetest.Path{})
		write(t, x.near, "fast")
		read(t, x.far, "slow fast")
		if took := time.Since(began); took != time.Second {
			t.Errorf("the data took %v, want 1s", took)
		}
	})
}

func TestCutPathHoldsOnlyItsClientsConnections(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x, began := connect(t), time.Now()
		x.net.SetPath(x.b, x.a, nodetest.Path{Cut: true})
		x.net.SetPath(x.a, x.b, nodetest.Path{Cut: true})
		time.AfterFunc(time.Minute, func() { x.net.SetPath(x.a, x.b, nodetest.Path{}) })
		write(t, x.far, "response")
		read(t, x.near, "response")
		if took := time.Since(began); took != time.Minute {
			t.Errorf("the data took %v, want 1m", took)
		}
	})
}

func TestUnreachablePathFailsReadsAndDials(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		x := connect(t)
		x.net.SetPath(x.a, x.b, nodetest.Path{Unreachable: true})
		if _, err := x.near.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("read: %v, want a reset", err)
		}
		if _, err := x.a.Process().Dial(t.Context(), "tcp", "b.test:80"); !errors.Is(err, syscall.ENETUNREACH) {
			t.Errorf("dial: %v, want an unreachable network", err)
		}
	})
}
