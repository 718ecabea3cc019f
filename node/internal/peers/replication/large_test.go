package replication

import (
	"errors"
	"log/slog"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

// copyOfSize returns a write that needs no encoded job, because Valkey applies its size limit before the script runs.
func copyOfSize(size int) Write { return Write{Op: OpCheck, Payload: make([]byte, size)} }

func TestRefusedCopyDoesNotFailTheOtherWritersCopy(t *testing.T) {
	server := valkeytest.Start(t, "--proto-max-bulk-len", "2mb")
	r, err := NewValkey(Config{NodeID: "a", Takeover: time.Minute, Logger: slog.New(slog.DiscardHandler)},
		ValkeyConfig{Target: link.Target{URL: server.URL()}})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	fitting, oversized := copyOfSize(3<<19), copyOfSize(3<<20)
	for round := range 10 {
		var updating sync.WaitGroup
		updating.Go(func() {
			if _, _, err := r.sendLarge(t.Context(), &r.updater.writer, oversized); !errors.Is(err, errRefused) {
				t.Errorf("round %d: the oversized copy got %v", round, err)
			}
		})
		if _, _, err := r.sendLarge(t.Context(), &r.inserter.writer, fitting); err != nil {
			t.Errorf("round %d: the copy within the limit got %v", round, err)
		}
		updating.Wait()
		r.refusals.accepted(oversized) // ends the delay
	}
}

func TestCopyThatFailedOnceIsNotHeldBackByALargerOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var f refusals
		unlucky, oversized := copyOfSize(batchBytes+1), copyOfSize(batchBytes+2)
		f.refused(unlucky, time.Second)
		if !f.skip(unlucky) || !f.skip(oversized) {
			t.Error("a copy is sent during the delay")
		}
		time.Sleep(maxRefusalDelay)
		f.refused(oversized, time.Second)
		if f.skip(unlucky) || !f.skip(oversized) {
			t.Errorf("skips the smaller copy: %t, the larger: %t; want only the larger", f.skip(unlucky), f.skip(oversized))
		}
	})
}
