package replication_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

func (m *member) awaitFault(text string) {
	m.w.t.Helper()
	valkeytest.Until(m.w.t, func() error {
		health, err := m.FleetHealth(m.w.t.Context())
		if err == nil && !strings.Contains(strings.Join(health.Faults, "\n"), text) {
			err = fmt.Errorf("the faults are %q, want %q", health.Faults, text)
		}
		return err
	})
}

func TestFleetHealthCountsTheCopiesOfADeadNode(t *testing.T) {
	w := newWorld(t)
	nodes := w.startCluster([]string{"a", "b"}, nil)
	a, b := nodes["a"], nodes["b"]
	a.pause()
	a.submitOwned(3)
	a.die()
	b.awaitFault("It held 3 jobs")
	b.awaitFault("aquifer cluster takeover a` to move")
	w.Kill()
	b.awaitFault("b cannot reach Valkey at 127.0.0.1:")
}

func TestFleetHealthReportsTheJobsThatWereLostWithBothDiskAndValkey(t *testing.T) {
	w := newWorld(t)
	nodes := w.startCluster([]string{"a", "b"}, nil)
	a, b := nodes["a"], nodes["b"]
	a.pause()
	a.submitOwned(3)
	a.die()
	b.awaitFault("It held 3 jobs")
	w.Do("FLUSHALL")
	a.dir = t.TempDir()
	a.run()
	b.awaitFault("Node a has returned with another disk, and has lost 3 jobs")
}
