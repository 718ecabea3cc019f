package node

import (
	"context"
	"errors"
	"fmt"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/revocation"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// addRevocations ends what a user who has lost the last token could still spend through a route. It must be added after the cluster,
// and before the server reads the tokens.
func (n *Node) addRevocations(ctx context.Context, p *parts) (err error) {
	if !n.cfg.Auth.enabled() {
		return nil
	}
	records, _ := p.local.(store.KeyValues)
	if p.revocations, err = revocation.Open(ctx, records); err != nil {
		return fmt.Errorf("read revoked users: %w", err)
	}
	n.revocations.Store(p.revocations)
	f := feature{name: "revocations"}
	var peers exchange.Peers
	if p.cluster != nil {
		peers = p.cluster
		f.routes = []mux.Route{{Pattern: "POST " + revocation.PeerPath, Access: mux.Peer, Handler: p.revocations}}
	}
	f.run = func(ctx context.Context) error { p.revocations.Run(ctx, peers, p.cancelRevoked); return nil }
	p.register(f)
	return nil
}

// isRevoked reports whether a job is a route's call or a batch's line whose user was revoked.
func (p *parts) isRevoked(j *job.Job) bool {
	isCall := j.Request.Route != "" && !j.IsRecord()
	return isCall && p.revocations.EndsCall(j.Request.UserID, j.CreatedAt)
}

// cancelRevoked cancels the waiting calls of a revoked user. The worker cancels those that return to the queue or arrive later.
func (p *parts) cancelRevoked(ctx context.Context, user string) error {
	const pageSize = 256
	for q := (store.Query{UserID: user, Status: job.Queued, Limit: pageSize}); ; {
		page, err := p.records.List(ctx, q)
		for _, s := range page.Jobs {
			if p.isRevoked(s.Job) {
				_, failed := p.canceller.CancelWaiting(ctx, s.Job.ID)
				err = errors.Join(err, failed)
			}
		}
		if err != nil || page.Next.IsZero() {
			return err
		}
		q.Before = page.Next
	}
}
