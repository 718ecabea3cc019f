package nodetest

import (
	"errors"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestThawedReaderSeesAResetFromItsFreeze(t *testing.T) {
	for _, latency := range []time.Duration{0, time.Millisecond} {
		synctest.Test(t, func(t *testing.T) {
			network := NewNetwork()
			a, b := network.Machine("a.test"), network.Machine("b.test")
			if _, err := b.Process().Listen(t.Context(), "tcp", ":80"); err != nil {
				t.Fatal(err)
			}
			c, err := a.Process().Dial(t.Context(), "tcp", "b.test:80")
			if err != nil {
				t.Fatal(err)
			}
			a.Process().setSuspended(true)
			network.SetPath(a, b, Path{Latency: latency, Unreachable: true})
			time.AfterFunc(time.Second, func() { a.Process().setSuspended(false) })
			if _, err := c.Read(make([]byte, 1)); !errors.Is(err, syscall.ECONNRESET) {
				t.Errorf("got %v, want a reset", err)
			}
		})
	}
}
