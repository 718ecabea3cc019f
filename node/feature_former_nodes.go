package node

import (
	"context"
	"fmt"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/inheritance"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// addInheritance holds the store's jobs if they belong to a node with another ID.
func (n *Node) addInheritance(ctx context.Context, p *parts) error {
	local, ok := p.local.(inheritance.Store)
	if !ok {
		return nil
	}
	// The copy shares the semaphore of the original. Held jobs count toward the disk limit already, so that must not reject them.
	taker := *p.taker
	taker.Room = func(int64) error { return n.checkDraining() }
	c := inheritance.Config{
		Self: inheritance.Node{ID: n.cfg.memberID()}, Store: local, Cluster: p.cluster, Duplicates: p.duplicates, Copies: p.replicator,
		Census: &p.census, Taker: &taker, FailedTTL: n.cfg.FailedTTL(), Logger: n.deps.Logger,
	}
	if p.cluster != nil {
		c.Self.Address, c.Announce = n.cfg.Cluster.self().Address, p.keys.Announce
		c.NeedsPeer = n.cfg.Cluster.Provider != providerValkey && p.census.ExpectsPeers()
	}
	heir, err := inheritance.Open(ctx, c)
	if err != nil {
		return fmt.Errorf("DB_PATH is %s: %w", n.cfg.DBPath, err)
	}
	if p.heir = heir; p.keys != nil {
		p.keys.Held = heir
	}
	promauto.With(n.deps.Registry).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "aquifer_held_jobs", Help: "Jobs and webhooks of the store's former node that wait to be adopted or dropped.",
	}, func() float64 { return float64(heir.Held()) })
	p.register(feature{name: "inheritance", run: heir.Run, routes: heir.Routes(), configure: beforeNotFound(heir.CheckAbsent)})
	return nil
}

func (p *parts) heldJobs() int {
	if p.heir == nil {
		return 0
	}
	return p.heir.Held()
}

// beforeNotFound adds a check that must pass before the API responds that a job does not exist.
func beforeNotFound(check func(context.Context, job.ID) error) func(*api.Config) {
	return func(c *api.Config) {
		next := c.CheckAbsent
		c.CheckAbsent = func(ctx context.Context, id job.ID) error {
			if err := check(ctx, id); err != nil || next == nil {
				return err
			}
			return next(ctx, id)
		}
	}
}
