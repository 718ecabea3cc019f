package node

import (
	"context"
	"errors"
	"log/slog"
	"net/url"
	"slices"
	"sync"

	"github.com/aquifer-fleet/aquifer/cluster/valkey/link"
	"github.com/aquifer-fleet/aquifer/internal/fleetwire"
	"github.com/aquifer-fleet/aquifer/internal/version"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/fleet/diagnosis"
)

// checks returns this node's part of GET /fleet/health.
func (n *Node) checks(ctx context.Context, p *parts) diagnosis.Checks {
	self := p.census.Self()
	cutOff := slices.Concat(p.reach.CutOffAddresses(), p.regionReach.CutOffAddresses())
	slices.Sort(cutOff)
	c := diagnosis.Checks{
		Version: version.String(), Region: self.Region, Jobs: self.Jobs, Drained: p.inDrainedRegion(), Census: p.census.Entries(),
		Valkey: n.checkValkey(ctx, p), CutOff: slices.Compact(cutOff), Setting: "AQUIFER_REGIONS",
	}
	if err := p.ready(); err != nil {
		c.NotReady = err.Error()
		if f, ok := errors.AsType[*fault.Error](err); ok {
			c.NotReady = f.Detail
		}
	}
	if p.cluster != nil {
		c.Members, c.Vanished, c.Differing = p.cluster.PeerIDs(), p.cluster.Vanished(), n.reloads.drift.Load().Differing()
	}
	if p.regions != nil {
		c.DiscoveryError, c.Digests = p.regions.Status().DiscoveryError, n.regionDigests()
		if provider := n.cfg.Regions.provider(); provider == regionsFlyDNS || provider == regionsFlyMachines {
			c.Setting = "AQUIFER_FLY_REGIONS"
		}
	}
	c.Outages = p.targets.Outages(self.ID)
	p.diagnoseCopies(&c.Findings)
	if held := p.heldJobs(); held > 0 {
		c.Faultf("%s holds back the jobs of its store's former node (%d). Send it POST /cluster/held/adopt if that node is gone, "+
			"or POST /cluster/held/drop if the store is a copy.", self.ID, held)
	}
	for _, f := range p.features {
		if f.diagnose != nil {
			f.diagnose(&c.Findings)
		}
	}
	return c
}

// replicationFaults holds a sentence for each state in which Valkey responds, but keeps no reliable copies.
var replicationFaults = map[string]string{
	"full":            "Valkey is full, so new jobs get no copy. Raise its maxmemory.",
	"replicas_behind": "Too few of Valkey's replicas confirm the copies of jobs. Restore them, or lower AQUIFER_REPLICATION_WAIT_REPLICAS.",
	"evicting":        "Valkey may evict the copies of jobs. Set its maxmemory-policy to noeviction.",
	"unverified":      "Valkey does not show whether it keeps the copies of jobs. Allow its user the command INFO.",
}

func (p *parts) diagnoseCopies(f *fleetwire.Findings) {
	if p.replicator == nil {
		return
	}
	status := p.replicator.Status()
	if text := replicationFaults[status.State]; text != "" {
		f.Faultf("%s", text)
	}
	if status.UnreadableCopies > 0 {
		f.Faultf("Jobs wait because a node cannot read their copies in Valkey. Give all nodes the same AQUIFER_REPLICATION_KEYS.")
	}
}

// checkValkey returns the value of diagnosis.Checks.Valkey.
func (n *Node) checkValkey(ctx context.Context, p *parts) map[string]string {
	var urls []string
	if p.replicator != nil || p.shared != nil || n.cfg.transcriptsInValkey() {
		urls = append(urls, n.cfg.Valkey.URL)
	}
	if p.cluster != nil && n.cfg.Cluster.Provider == providerValkey {
		urls = slices.Compact(append(urls, n.cfg.Cluster.ValkeyURL))
	}
	problems := make([]string, len(urls))
	var checking sync.WaitGroup
	for i, address := range urls {
		replicates := p.replicator != nil && address == n.cfg.Valkey.URL
		if replicates && p.replicator.Status().State != "unavailable" {
			continue // the lease shows that Valkey works
		}
		checking.Go(func() {
			if problems[i] = n.pingValkey(ctx, address); problems[i] == "" && replicates {
				problems[i] = "it responds to PING, but replication fails; see the node's log"
			}
		})
	}
	checking.Wait()
	byHost := make(map[string]string)
	for i, address := range urls {
		if server, err := url.Parse(address); err == nil && byHost[server.Host] == "" {
			byHost[server.Host] = problems[i]
		}
	}
	return byHost
}

// pingValkey returns why a Valkey does not respond, or "". It keeps no connection, because a metered service charges for keep-alives.
func (n *Node) pingValkey(ctx context.Context, address string) string {
	conn, err := link.New(link.Config{Target: n.cfg.Valkey.target(address), Logger: slog.New(slog.DiscardHandler)})
	if err == nil {
		err = conn.Connect(ctx)
		go conn.Close() // it waits for a dial that hangs
	}
	switch {
	case err == nil:
		return ""
	case ctx.Err() != nil:
		return "it does not respond"
	}
	return err.Error()
}
