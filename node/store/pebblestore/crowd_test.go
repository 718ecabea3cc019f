package pebblestore

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// lastWait sends waves of so many callers for a sync, each when the one before is answered, and returns how long the last has waited.
func lastWait(limit time.Duration, waves []int) (waited time.Duration) {
	l := newLogs(Options{SyncInterval: limit})
	stop := make(chan struct{})
	var running sync.WaitGroup
	defer running.Wait()
	defer close(stop)
	running.Go(func() { l.run(stop) })
	for _, n := range waves {
		began, answered := time.Now(), make(chan error, n)
		wave := make([]*change, n)
		for i := range wave {
			wave[i] = &change{answered: answered}
		}
		l.await(wave)
		for range wave {
			<-answered
		}
		waited = time.Since(began)
	}
	return waited
}

func TestSyncWaitsForCompany(t *testing.T) {
	const limit = 2 * time.Millisecond
	for name, test := range map[string]struct {
		limit time.Duration
		waves []int
		want  time.Duration
	}{
		"not where few come":          {limit, []int{8, 1}, 0},
		"by how many are expected":    {limit, []int{10, 1}, 800 * time.Microsecond},
		"up to the limit":             {limit, []int{1000, 1}, limit},
		"not without a limit":         {0, []int{1000, 1}, 0},
		"while less than half came":   {limit, []int{64, 31}, limit},
		"not when half are there":     {limit, []int{64, 32}, 0},
		"also after one smaller wave": {limit, []int{64, 20, 20}, limit},
		"once if alone after a burst": {limit, []int{1000, 1, 1}, 0},
		"not when fewer stay usual":   {limit, []int{64, 28, 28, 28}, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				if got := lastWait(test.limit, test.waves); got != test.want {
					t.Errorf("the last of %v has waited %v, want %v", test.waves, got, test.want)
				}
			})
		})
	}
}

func TestLateCallersCompleteTheQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const gap = 10 * time.Microsecond
		l := newLogs(Options{SyncInterval: time.Second})
		l.crowd = 20
		go func() {
			for range 10 {
				time.Sleep(gap)
				l.await([]*change{{}})
			}
		}()
		began := time.Now()
		l.gather(nil)
		if got := time.Since(began); got != 10*gap {
			t.Errorf("the sync has waited %v, its quorum was there after %v", got, 10*gap)
		}
	})
}

func TestServedCallersAskForNoOtherSync(t *testing.T) {
	l := newLogs(Options{})
	l.await([]*change{{answered: make(chan error, 1)}})
	l.round()
	if len(l.urgent) != 0 {
		t.Error("a sync is wanted at once although nobody waits")
	}
}
