package node

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/drift"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/membership"
)

func (l *reloader) serveReload(w http.ResponseWriter, r *http.Request, force bool) {
	result, err := l.reloadAndReport(force)
	switch {
	case errors.Is(err, errStarting):
		httpjson.Error(w, http.StatusServiceUnavailable, err.Error())
	case err != nil:
		httpjson.Error(w, http.StatusUnprocessableEntity, err.Error())
	default:
		if _, forFleet := cluster.HopOf(r); !forFleet {
			result.Warnings = append(result.Warnings, l.localReloadWarnings(r.Context())...)
		}
		httpjson.Write(w, http.StatusOK, result)
	}
}

// reloadAndReport reloads the node, and describes the outcome for an operator.
func (l *reloader) reloadAndReport(force bool) (client.Reloaded, error) {
	result := client.Reloaded{Node: l.cfg.NodeID}
	sources, warnings, err := l.reload(reloadOptions{force: force})
	switch {
	case errors.Is(err, errStarting):
		return result, errStarting
	case errors.Is(err, errNoFile):
		return result, fmt.Errorf("node %s has no file to reload; restart it with --config or CONFIG_PATH", result.Node)
	case err != nil:
		return result, fmt.Errorf("node %s keeps the previous contents of each invalid file: %w", result.Node, err)
	}
	l.deps.Logger.Info("reloaded the configuration")
	result.Sources = sources
	for _, warning := range warnings {
		result.Warnings = append(result.Warnings, warning.Name+": "+warning.Text)
	}
	return result, nil
}

// localReloadWarnings describes the nodes that a reload of only this one has left behind.
func (l *reloader) localReloadWarnings(ctx context.Context) (warnings []string) {
	const advice = "; aquifer reload --fleet reloads every node"
	differing, unknown := l.compareMembers(ctx)
	if len(differing) > 0 {
		warnings = append(warnings, "the configuration now differs from that of "+strings.Join(differing, ", ")+advice)
	}
	if len(unknown) > 0 {
		warnings = append(warnings, "the configuration could not be compared with that of "+strings.Join(unknown, ", ")+advice)
	}
	if l.cfg.Regions.enabled() {
		warnings = append(warnings, "the reload does not apply to other regions"+advice)
	}
	return warnings
}

// compareMembers asks the other members for their digests. unknown lists those that have not given one.
func (l *reloader) compareMembers(ctx context.Context) (differing, unknown []string) {
	monitor := l.drift.Load()
	if monitor == nil {
		return nil, nil
	}
	unknown = monitor.Refresh(ctx)
	return monitor.Differing(), unknown
}

// addDriftMonitor registers the comparison of the node's configuration with those of the other members.
func (l *reloader) addDriftMonitor(members *membership.Cluster) {
	monitor := drift.NewMonitor(l.cfg.memberID(), members)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.fileSum = l.cfg.fileSum()
	l.drift.Store(monitor)
	l.gauge("aquifer_cluster_differing_members", "Members whose routes, limits, API keys or tokens differ from this node's.", func() float64 {
		if l.draining.Load() { // its successor may well have other files
			return 0
		}
		return float64(len(monitor.Differing()))
	})
	l.register(feature{
		Name: "configuration digests", Run: monitor.Run,
		Routes: peerRoute(drift.PeerPath, monitor),
	})
}

// updateDigest passes the configuration in effect to the drift monitor. The caller holds l.mu.
func (l *reloader) updateDigest() {
	if monitor, tokens := l.drift.Load(), l.tokens.Load(); monitor != nil && tokens != nil {
		tokenSum := tokens.Sum()
		monitor.Set(*l.peerSecrets.Load(), slices.Concat(l.fileSum[:], tokenSum[:]))
	}
}

// regionDigests returns the value of diagnosis.Checks.Digests. One file gives each region its own backends if their URLs have
// {region}, so the file has a second digest, without the region's name.
func (l *reloader) regionDigests() map[string][]string {
	digests := func(sum [sha256.Size]byte) []string { return drift.Digests(*l.peerSecrets.Load(), sum[:]) }
	applied := cmp.Or(l.applied.Load(), &l.cfg)
	neutral := *applied
	neutral.Routes = convertValues(applied.Routes, func(r Route) Route {
		r.Backends = slices.Clone(r.Backends)
		for i, b := range r.Backends {
			r.Backends[i].URL = strings.ReplaceAll(b.URL, l.cfg.Regions.Self, "")
		}
		return r
	})
	var tokenSum [sha256.Size]byte
	if tokens := l.tokens.Load(); tokens != nil {
		tokenSum = tokens.Sum()
	}
	return map[string][]string{
		"routes or limits": slices.Concat(digests(applied.fileSum()), digests(neutral.fileSum())),
		"tokens":           digests(tokenSum),
	}
}

// fileSum returns a hash of what the YAML file configures, including the API keys. Comments and order do not affect it.
// A new field of Route changes it; see drift.message.
func (c *Config) fileSum() [sha256.Size]byte {
	routes := convertValues(c.Routes, func(r Route) []any {
		r.Listen = "" // each node may have an address of its own
		parts := []any{r}
		for _, b := range r.Backends {
			parts = append(parts, string(b.APIKey)) // a Secret is encoded as a constant
		}
		return parts
	})
	text, _ := json.Marshal(routes) // cannot fail for valid routes; fmt would print their pointers
	limits := c.Targets
	limits.Backends = nil // the routes have them
	return sha256.Sum256(fmt.Append(text, limits, c.Webhooks))
}
