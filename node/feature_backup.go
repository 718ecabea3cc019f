package node

import (
	"context"
	"math"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backup"
	"github.com/aquifer-fleet/aquifer/internal/httpjson"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// checkpointer is a store that can copy itself while it is in use.
type checkpointer interface {
	Checkpoint(ctx context.Context, path string) error
}

// addBackup registers GET /backup.
func (n *Node) addBackup(p *parts) {
	jobs, supported := p.local.(checkpointer)
	shutdown, abort := context.WithCancel(context.Background())
	h := &backup.Handler{
		FS: n.deps.FS, Dir: n.dataPath("backup-staging"), NodeID: n.cfg.NodeID, Shutdown: shutdown, Logger: n.deps.Logger,
		Checkpoint: func(ctx context.Context, dir string) error {
			p.ledger.SaveBy(ctx, time.Now().Add(usageFlushTime))
			// A job that has expired since the last sweep is still a live record to the store.
			_, err := p.store.Expire(ctx, time.Now(), math.MaxInt)
			if err == nil {
				err = jobs.Checkpoint(ctx, n.deps.FS.PathJoin(dir, backup.Store))
			}
			for _, f := range p.features {
				if err == nil && f.backup != nil {
					err = f.backup(ctx, dir)
				}
			}
			return err
		},
	}
	if supported {
		h.Clean() // the previous process may have been killed during a backup
	}
	guarded := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		// All other routes redact credentials, so this one is closed even on a node without tokens, and to peers.
		case !n.cfg.Auth.hasAdmin() || membership.FromPeer(r):
			httpjson.Error(w, http.StatusForbidden, "a backup holds credentials, so it requires a token from the node's AQUIFER_ADMIN_TOKENS")
		case !supported:
			httpjson.Error(w, http.StatusNotFound, "the node's store does not support backups")
		default:
			h.ServeHTTP(w, r)
		}
	})
	p.register(feature{
		name: "backup", routes: []mux.Route{{Pattern: "GET /backup", Access: mux.Admin, Handler: guarded}},
		drain: func(context.Context) func() { abort(); return nil }, close: abort,
	})
}
