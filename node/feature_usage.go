package node

import (
	"context"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/calls"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/usage"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// usageFlushTime limits the last save and the last exchange of usage, so that a full disk or a hung peer leaves time for the other
// features to stop.
const usageFlushTime = time.Second

// addLedger opens the usage ledger.
func (n *Node) addLedger(ctx context.Context, p *parts) (err error) {
	records, _ := p.local.(store.KeyValues)
	if p.ledger, err = usage.Open(ctx, records, n.deps.Logger, time.Now()); err != nil {
		return fmt.Errorf("read usage: %w", err)
	}
	p.register(feature{
		name: "usage", run: p.ledger.Run,
		stop: func(deadline time.Time) error {
			p.ledger.SaveBy(context.Background(), usageDeadline(deadline))
			return nil
		},
	})
	if p.replicator != nil {
		n.addUsageCopies(p)
	}
	return nil
}

func (n *Node) addUsageCopies(p *parts) {
	p.register(feature{
		name: "usage key rotation",
		run:  func(ctx context.Context) error { usage.KeepEncrypted(ctx, p.replicator); return nil },
	})
	p.register(feature{
		name: "usage copies",
		run:  func(ctx context.Context) error { p.ledger.KeepCopies(ctx, p.replicator, n.hasRoutes); return nil },
		stop: func(deadline time.Time) error {
			ctx, cancel := context.WithDeadline(context.Background(), usageDeadline(deadline))
			defer cancel()
			if n.hasRoutes() {
				_ = p.ledger.CompareCopies(ctx, p.replicator, time.Now()) // replication reports an outage of Valkey
			}
			return nil
		},
	})
}

// addUsageReport registers GET /usage, and the exchange of usage with the other members and regions.
func (n *Node) addUsageReport(p *parts) error {
	reporter := &usage.Reporter{Ledger: p.ledger}
	routes := []mux.Route{{Pattern: "GET /usage", Access: mux.API, User: mux.UserParam, AdminIf: mux.ListsAllUsers, Handler: reporter}}
	if p.cluster != nil || p.regions != nil {
		n.addUserLoads(p)
		reporter.Syncer = usage.NewSyncer(p.ledger, p.otherMembers(), n.hasRoutes)
		reporter.Regions = usage.NewRegionSyncer(p.ledger, p.otherRegions(), n.hasRoutes)
		routes = append(routes, mux.Route{Pattern: "POST " + usage.PeerPath, Access: mux.Peer, Handler: reporter.Syncer})
		p.register(usageExchange("usage of regions", reporter.Regions))
		p.register(usageExchange("usage of members", reporter.Syncer))
	}
	p.register(feature{name: "usage report", routes: routes})
	return nil
}

func usageExchange(name string, syncer *usage.Syncer) feature {
	return feature{name: name, run: syncer.Run, stop: func(deadline time.Time) error {
		ctx, cancel := context.WithDeadline(context.Background(), usageDeadline(deadline))
		defer cancel()
		syncer.Flush(ctx)
		return nil
	}}
}

func usageDeadline(featuresStopped time.Time) time.Time {
	return time.Now().Add(min(usageFlushTime, time.Until(featuresStopped)/2))
}

func (n *Node) newCallRecorder(p *parts) *calls.Recorder {
	c := calls.Config{Ledger: p.ledger, ModelOf: routing.ModelOf, Draining: n.draining.Load, Registerer: n.deps.Registry}
	if n.cfg.LogCalls {
		c.Log = n.deps.Logger
	}
	return calls.New(c)
}
