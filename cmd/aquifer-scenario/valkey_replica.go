package main

import (
	"context"
	"os"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

// startReplica gives Valkey a new replica, if the scenario has one. The replica's proxy leads to the primary, so that faults can
// affect the replication stream.
func (w *testbed) startReplica(ctx context.Context) error {
	if w.replication == nil || !w.replication.replica {
		return nil
	}
	outer, err := port.Take()
	if err != nil {
		return err
	}
	next, err := w.newSecondValkey("replica-")
	if err != nil {
		return err
	}
	next.proxy = w.newProxy(valkey, outer, w.valkey.Addr, always(replica))
	w.replica = next
	if err := w.replica.start(ctx); err != nil {
		return err
	}
	return w.replica.await(ctx, "REPLICAOF "+strings.Replace(outer, ":", " ", 1), "+OK")
}

// newSecondValkey prepares a replica or a shard in a new directory.
func (w *testbed) newSecondValkey(prefix string) (*valkeyServer, error) {
	dir, err := os.MkdirTemp(w.dir, prefix)
	if err != nil {
		return nil, err
	}
	return newValkeyServer(dir)
}

// promoteReplica makes the replica the primary, at the dead primary's address, and starts a new replica.
func (w *testbed) promoteReplica(ctx context.Context) error {
	w.replica.proxy.close()
	w.replica.Dir = w.valkey.Dir // so that a restart does not load the replica's snapshot
	w.valkey.Supervisor, w.replica = w.replica.Supervisor, nil
	if err := w.valkey.await(ctx, "REPLICAOF NO ONE", "+OK"); err != nil {
		return err
	}
	if err := w.valkey.proxy.reopen(w.valkey.Addr); err != nil {
		return err
	}
	return w.startReplica(ctx)
}

// killValkeys kills Valkey, its replica and the shards.
func (w *testbed) killValkeys() {
	w.valkey.kill()
	if w.replica != nil {
		w.replica.kill()
	}
	for _, s := range w.shards {
		s.kill()
	}
}
