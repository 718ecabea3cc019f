package replication_test

import (
	"crypto/rand"
	"fmt"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

// holderID is that of a member which ranks behind "a" for the user "ada", so it runs none of her jobs.
const holderID = "holder-1"

// inBothPlaces runs a test with the copies of node "a" in Valkey, and at a holder. The cable of "a" leads to either.
func inBothPlaces(t *testing.T, test func(t *testing.T, w *world)) {
	t.Helper()
	t.Run("valkey", func(t *testing.T) { test(t, newWorld(t)) })
	t.Run("holder", func(t *testing.T) {
		w := newWorld(t)
		address := func() string { return fmt.Sprint("127.0.0.1:", valkeytest.FreePort(t)) }
		w.addresses = map[string]string{"a": address(), holderID: address()}
		w.holder = w.start(holderID)
		test(t, w)
	})
}

// holderEnv returns the settings of a member of the cluster of inBothPlaces, or nil.
func (m *member) holderEnv() []string {
	all := m.w.addresses
	if all == nil {
		return nil
	}
	holder := all[holderID]
	if m.id != holderID {
		m.cable.moveTo(holder)
		holder = m.cable.Addr().String()
	}
	return []string{
		"AQUIFER_REPLICATION=auto", "AQUIFER_REPLICATION_KEYS=", "AQUIFER_VALKEY_URL=", "AQUIFER_SHUTDOWN_TIMEOUT_SECONDS=1",
		"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_PEER_SECRET=a secret of both nodes", "AQUIFER_TRUSTED_NETWORKS=loopback",
		"AQUIFER_LISTEN=" + all[m.id], "AQUIFER_CLUSTER_SELF_ADDR=http://" + all[m.id],
		"AQUIFER_CLUSTER_MEMBERS=a=http://" + all["a"] + "," + holderID + "=http://" + holder,
	}
}

// flush returns once the copies have all changes so far, because a cancellation waits for that.
func (m *member) flush() {
	m.w.t.Helper()
	s := m.w.job("ada", rand.Text())
	s.WebhookURL, s.DelayMS = "", 3_600_000
	if _, err := m.Cancel(m.w.t.Context(), m.submit(s, "replicated")); err != nil {
		m.w.t.Fatal(err)
	}
}

// takeOver has another node take over "a", and returns that node.
func (w *world) takeOver() *member {
	w.t.Helper()
	if w.holder == nil {
		return w.start("b", "AQUIFER_TAKEOVER_SECONDS=1")
	}
	if _, err := w.holder.TakeOver(w.t.Context(), "a"); err != nil {
		w.t.Fatal(err)
	}
	_, _ = w.holder.ResumeTarget(w.t.Context(), w.target.Listener.Addr().String()) // the error names the absent node
	return w.holder
}
