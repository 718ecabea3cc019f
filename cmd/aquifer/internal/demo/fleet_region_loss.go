package demo

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// regionKey returns the key that kills or restarts a whole region. Those keys follow the nodes' numbers.
func (f *fleet) regionKey(r *region) byte {
	return byte('1' + len(f.nodes) + slices.Index(f.regions, r))
}

// toggleRegion kills all nodes of a region, or restarts them if none is left.
func (f *fleet) toggleRegion(ctx context.Context, r *region) error {
	if slices.ContainsFunc(r.nodes, func(p *process) bool { return p.state.Load() != killed }) {
		for _, p := range r.nodes {
			p.kill()
		}
		f.event = r.name + " is lost. Its clients move; without Valkey, its jobs wait for it."
		return nil
	}
	f.event = r.name + " returns, and runs the jobs on its disks."
	for _, p := range r.nodes {
		if err := p.start(ctx, f.cancel); err != nil {
			return err
		}
	}
	return nil
}

// watchFaults keeps f.fault at the first sentence that "aquifer fleet" would print, until ctx ends.
func (f *fleet) watchFaults(ctx context.Context, url string) error {
	node, err := client.New(url, &http.Transport{DisableKeepAlives: true})
	if err != nil {
		return err
	}
	f.traffic.clients.Go(func() {
		for ctxtime.Sleep(ctx, 2*time.Second) {
			sentence := ""
			if health, err := node.FleetHealth(ctx); err == nil && len(health.Faults) > 0 {
				sentence, _, _ = strings.Cut("aquifer fleet: "+health.Faults[0], ". ")
			}
			f.fault.Store(sentence)
		}
	})
	return nil
}
