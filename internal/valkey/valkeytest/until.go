package valkeytest

import (
	"testing"
	"time"
)

// Until calls try every 10 ms until it returns nil. After a minute it fails the test with the last error.
func Until(t testing.TB, try func() error) {
	t.Helper()
	tick := time.NewTicker(10 * time.Millisecond)
	defer tick.Stop()
	for limit := time.After(time.Minute); ; {
		err := try()
		if err == nil {
			return
		}
		select {
		case <-tick.C:
		case <-limit:
			t.Fatal(err)
		}
	}
}
