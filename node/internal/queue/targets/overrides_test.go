package targets

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// blockingStore blocks every write until released is closed.
type blockingStore struct {
	released chan struct{}
	stored   chan string
}

func (h blockingStore) Override(_ context.Context, host string, _ store.Override) error {
	<-h.released
	h.stored <- host
	return nil
}

func (h blockingStore) Overrides(context.Context, time.Time) (map[string]store.Override, error) {
	return map[string]store.Override{}, nil
}

// While a write is blocked, later overrides are rejected and have no effect. The blocked override takes effect once it is
// stored, and the service then accepts overrides again.
func TestOverridesDoNotPileUpBehindASlowWrite(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		h := blockingStore{released: make(chan struct{}), stored: make(chan string, 20)}
		r := newService(t, Config{Store: h, Logger: slog.New(slog.DiscardHandler)})
		pause := func(host string) error {
			return r.Pause(t.Context(), host, true)
		}
		for i := range 10 {
			start := time.Now()
			var rejected *fault.Error
			if err := pause(fmt.Sprint("host-", i)); !errors.As(err, &rejected) || rejected.Kind != fault.Unavailable || rejected.RetryAfter <= 0 {
				t.Fatalf("override %d: %v", i, err)
			}
			if took := time.Since(start); took > writeTimeout {
				t.Errorf("override %d waited for %v", i, took)
			}
		}
		close(h.released)
		synctest.Wait()
		if n := len(h.stored); n != 1 || !r.policy.Paused("host-0") || r.policy.Paused("host-1") {
			t.Errorf("%d overrides were stored", n)
		}
		if err := pause("host-1"); err != nil || !r.policy.Paused("host-1") {
			t.Errorf("the next override: %v", err)
		}
	})
}

// newService returns a Service with two empty queues.
func newService(t *testing.T, c Config) *Service {
	t.Helper()
	policy, err := LoadPolicy(t.Context(), c)
	if err != nil {
		t.Fatal(err)
	}
	return NewService(policy, queue.New(queue.Config{Settings: policy.TargetSettings}), queue.New(queue.Config{Settings: policy.ReceiverSettings}))
}
