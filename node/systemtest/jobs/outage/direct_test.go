package outage_test

import (
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// The README quotes the figures that this test logs. The node has no settings.
func TestJobsSurviveAnOutageThatDirectCallsDoNot(t *testing.T) {
	const seconds, downAt, upAt = 600, 150, 450
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		caller := &http.Client{Transport: s.Transport("caller")}
		var ids []string
		var calls sync.WaitGroup
		var succeeded atomic.Int64
		for second := range seconds {
			switch second {
			case downAt:
				s.Target.Stop()
			case upAt:
				s.Target.Start()
			}
			ids = append(ids, s.Submit())
			calls.Go(func() {
				if callWithRetries(caller, s.Target.URL("/")) {
					succeeded.Add(1)
				}
			})
			time.Sleep(time.Second)
		}
		calls.Wait()
		wantDelivered(t, s, ids)
		if succeeded.Load() == seconds {
			t.Error("the outage has failed no direct call")
		}
		t.Logf("of %d, %d direct calls and %d jobs have succeeded", seconds, succeeded.Load(), len(ids))
	})
}

// callWithRetries retries four times, as a job does by default: after 1, 2, 4 and 8 s.
func callWithRetries(caller *http.Client, url string) bool {
	for attempt := range 5 {
		if response, err := caller.Get(url); err == nil {
			response.Body.Close()
			return response.StatusCode == http.StatusOK
		}
		time.Sleep(time.Second << attempt)
	}
	return false
}
