package node

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/drift"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// addDriftMonitor registers the comparison of the node's configuration with those of the other members.
func (n *Node) addDriftMonitor(p *parts) {
	monitor := drift.NewMonitor(n.cfg.memberID(), p.cluster, n.cfg.Cluster.PeerSecret)
	n.reloads.mu.Lock()
	defer n.reloads.mu.Unlock()
	n.reloads.fileSum = n.cfg.fileSum()
	n.reloads.drift.Store(monitor)
	promauto.With(n.deps.Registry).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "aquifer_cluster_differing_members", Help: "Members whose routes, limits, API keys or tokens differ from this node's.",
	}, func() float64 {
		if n.draining.Load() { // its successor may well have other files
			return 0
		}
		return float64(len(monitor.Differing()))
	})
	p.register(feature{
		name: "configuration digests", run: monitor.Run,
		routes: []mux.Route{{Pattern: "POST " + drift.PeerPath, Access: mux.Peer, Handler: monitor}},
	})
}

// fileSum returns a hash of what the YAML file configures, including the API keys. Comments and order do not affect it.
// A new field of Route needs omitempty, or the hash would differ from that of the previous release.
func (c *Config) fileSum() [sha256.Size]byte {
	routes := convertValues(c.Routes, func(r Route) Route {
		r.Listen = "" // each node may have an address of its own
		return r
	})
	text, _ := json.Marshal(routes) // cannot fail for valid routes; fmt would print their pointers
	return sha256.Sum256(fmt.Append(text, c.Targets, c.Webhooks))
}

// regionDigests returns the value of diagnosis.Checks.Digests. One file gives each region its own backends if their URLs have
// {region}, so the file has a second digest, without the region's name.
func (n *Node) regionDigests() map[string][]string {
	digests := func(sum [sha256.Size]byte) []string { return drift.Digests(n.cfg.Cluster.PeerSecret, sum[:]) }
	applied := cmp.Or(n.reloads.applied.Load(), &n.cfg)
	neutral := *applied
	neutral.Routes = convertValues(applied.Routes, func(r Route) Route {
		if r.Backends != nil {
			backends := slices.Clone(*r.Backends)
			for i, b := range backends {
				backends[i].URL = strings.ReplaceAll(b.URL, n.cfg.Regions.Self, "")
			}
			r.Backends = &backends
		}
		return r
	})
	var tokenSum [sha256.Size]byte
	if tokens := n.tokens.Load(); tokens != nil {
		tokenSum = tokens.Sum()
	}
	return map[string][]string{
		"routes or limits": slices.Concat(digests(applied.fileSum()), digests(neutral.fileSum())),
		"tokens":           digests(tokenSum),
	}
}

// updateDigest passes the configuration in effect to the drift monitor. The caller holds n.reloads.mu.
func (n *Node) updateDigest() {
	if monitor, tokens := n.reloads.drift.Load(), n.tokens.Load(); monitor != nil && tokens != nil {
		tokenSum := tokens.Sum()
		monitor.Set(slices.Concat(n.reloads.fileSum[:], tokenSum[:]))
	}
}

// compareMembers asks the other members for their digests. unknown lists those that have not given one.
func (n *Node) compareMembers(ctx context.Context) (differing, unknown []string) {
	monitor := n.reloads.drift.Load()
	if monitor == nil {
		return nil, nil
	}
	unknown = monitor.Refresh(ctx)
	return monitor.Differing(), unknown
}

// localReloadWarnings describes the nodes that a reload of only this one has left behind.
func (n *Node) localReloadWarnings(ctx context.Context) (warnings []string) {
	const advice = "; aquifer reload --fleet reloads every node"
	differing, unknown := n.compareMembers(ctx)
	if len(differing) > 0 {
		warnings = append(warnings, "the configuration now differs from that of "+strings.Join(differing, ", ")+advice)
	}
	if len(unknown) > 0 {
		warnings = append(warnings, "the configuration could not be compared with that of "+strings.Join(unknown, ", ")+advice)
	}
	if n.cfg.Regions.enabled() {
		warnings = append(warnings, "the reload does not apply to other regions"+advice)
	}
	return warnings
}
