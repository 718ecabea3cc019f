package main

import (
	"context"
	"os"
	"strings"

	"github.com/aquifer-fleet/aquifer/cmd/port"
)

// startReplica gives Valkey a new replica, if the scenario has one. The replica's proxy leads to the primary, so that faults can
// affect the replication stream.
func (w *testbed) startReplica(ctx context.Context) error {
	if w.replication == nil || !w.replication.replica {
		return nil
	}
	outer, inner, err := port.Pair()
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp(w.dir, "replica-")
	if err != nil {
		return err
	}
	w.replica = &valkeyServer{dir: dir, listen: inner, proxy: w.newProxy(valkey, outer, w.valkey.listen, always(replica))}
	if err := w.replica.start(ctx); err != nil {
		return err
	}
	return w.replica.await(ctx, "REPLICAOF "+strings.Replace(outer, ":", " ", 1), "+OK")
}

// promoteReplica makes the replica the primary, at the dead primary's address, and starts a new replica.
func (w *testbed) promoteReplica(ctx context.Context) error {
	w.replica.proxy.close()
	w.valkey.listen, w.valkey.proc, w.replica.proc = w.replica.listen, w.replica.proc, nil
	if err := w.valkey.await(ctx, "REPLICAOF NO ONE", "+OK"); err != nil {
		return err
	}
	if err := w.valkey.proxy.reopen(w.valkey.listen); err != nil {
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
