package node

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/private"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/downtime"
)

// downtimeFile holds the downtime.History of a node with routes.
const downtimeFile = "restarts.json"

// newDowntime returns the feature that measures the node's restarts. Call it before the store is created.
func (n *Node) newDowntime() feature {
	history, err := n.readDowntime()
	if err != nil && n.hasStoredData() {
		n.viaRequests.SetRetryAfter(downtime.Unknown)
	}
	started := make(chan struct{})
	return feature{
		name: "restart times",
		run: func(context.Context) error {
			defer close(started)
			if err == nil {
				history.Started(time.Now())
				n.viaRequests.SetRetryAfter(history.Predict())
				n.writeDowntime(history)
			}
			return nil
		},
		stop: func(time.Time) error {
			<-started
			history.StoppedAt = time.Now()
			n.writeDowntime(history)
			return nil
		},
	}
}

// hasStoredData reports whether an earlier process has used DB_PATH.
func (n *Node) hasStoredData() bool {
	names, _ := n.deps.FS.List(n.cfg.DBPath) // none for a SQLite file
	info, err := n.deps.FS.Stat(n.cfg.DBPath)
	return len(names) > 0 || err == nil && !info.IsDir()
}

func (n *Node) readDowntime() (h downtime.History, err error) {
	f, err := n.deps.FS.Open(n.dataPath(downtimeFile))
	if err != nil {
		return h, err
	}
	defer f.Close()
	err = json.NewDecoder(f).Decode(&h)
	return h, err
}

// writeDowntime stores h without a sync, because a node that cannot read it assumes a slow restart.
func (n *Node) writeDowntime(h downtime.History) {
	if !n.hasRoutes() {
		return
	}
	f, err := private.FS(n.deps.FS).Create(n.dataPath(downtimeFile), vfs.WriteCategoryUnspecified)
	if err == nil {
		err = errors.Join(json.NewEncoder(f).Encode(h), f.Close())
	}
	if err != nil {
		n.deps.Logger.Debug("restart times not stored", "error", err)
	}
}
