package node

import (
	"context"
	"fmt"
	"sync"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/knownhosts"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// addKnownHosts stores and shares the hosts that have responded.
func (p *parts) addKnownHosts(ctx context.Context) error {
	hosts := &p.knownHosts
	if records, ok := p.local.(store.KeyValues); ok {
		if err := hosts.Load(ctx, records); err != nil {
			return fmt.Errorf("read the known hosts: %w", err)
		}
		p.register(feature{name: "known hosts", run: func(ctx context.Context) error {
			hosts.KeepSaved(ctx, records)
			return nil
		}})
	}
	if p.cluster == nil && p.regions == nil {
		return nil
	}
	p.register(feature{
		name:   "sharing of known hosts",
		routes: []mux.Route{{Pattern: "POST " + knownhosts.Path, Access: mux.Peer, Handler: hosts}},
		run: func(ctx context.Context) error {
			var sharing sync.WaitGroup
			sharing.Go(func() { hosts.Share(ctx, p.otherMembers()) })
			sharing.Go(func() { hosts.Share(ctx, p.otherRegions()) })
			sharing.Wait()
			return nil
		},
	})
	return nil
}
