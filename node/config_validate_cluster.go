package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/cluster/gossip"
	"github.com/aquifer-fleet/aquifer/cluster/valkey"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/drain"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
	"github.com/aquifer-fleet/aquifer/redirect"
)

// checkCluster checks nothing if the cluster is disabled. A SelfID that equals NodeID is not reported here, because NodeID is
// always validated.
func (c *Config) checkCluster(r *settings.Report) {
	m := c.Cluster
	if !m.Enabled {
		return
	}
	validID := cluster.CheckID(m.SelfID) == nil
	r.Check(validID || m.SelfID == c.NodeID, "AQUIFER_CLUSTER_SELF_ID", cluster.IDRule, m.SelfID)
	before := len(r.Problems)
	validSoFar := func() bool { return validID && len(r.Problems) == before }
	_, err := cluster.ParseAddress(m.SelfAddr)
	r.AddError("AQUIFER_CLUSTER_SELF_ADDR", err)
	members, err := m.members()
	if err == nil && m.Provider == providerStatic && validSoFar() {
		_, err = cluster.NewStatic(m.self(), members)
	}
	r.AddError("AQUIFER_CLUSTER_MEMBERS", err)
	_, err = m.gossipKeys()
	r.AddError("AQUIFER_CLUSTER_GOSSIP_KEY", err)
	switch m.Provider {
	case providerGossip:
		_, err = gossip.ParseJoin(strings.Join(m.Join, ","))
		r.AddError("AQUIFER_CLUSTER_JOIN", err)
		r.AddError("AQUIFER_CLUSTER_GOSSIP_BIND", gossip.CheckBind(m.GossipBind))
		r.AddError("AQUIFER_CLUSTER_GOSSIP_ADVERTISE", gossip.CheckAdvertise(m.GossipAdvertise))
		if validSoFar() {
			_, err = gossip.New(gossip.Config{Self: m.self(), Region: c.Regions.Self}, gossip.Deps{}) // checks the metadata's size
			r.AddError("AQUIFER_CLUSTER_SELF_ADDR", err)
		}
	case providerValkey:
		r.AddError("AQUIFER_CLUSTER_VALKEY_URL", link.Check(m.ValkeyURL))
	}
	_, err = cluster.NewSeal(m.SelfID, m.PeerSecret...)
	r.AddError("AQUIFER_PEER_SECRET", err)
}

// unmetCondition returns the condition under which a cluster or replication setting would take effect. It returns "" if the setting already
// does, and for all other settings.
func (c *Config) unmetCondition(s settings.Setting) string {
	switch needed := s.Tag.Get("provider"); {
	case s.Name == "AQUIFER_REPLICATION_KEYS" && c.transcriptsInValkey():
	case s.Name == "AQUIFER_TAKEOVER_SECONDS" && c.copiesToHolder():
	case s.Name == "AQUIFER_TAKEOVER_SECONDS" && !c.Replication.inValkey():
		return "the node keeps copies: see AQUIFER_REPLICATION"
	case s.Section == "Replication" && s.Name != "AQUIFER_REPLICATION" && !c.Replication.inValkey():
		return "AQUIFER_REPLICATION is valkey"
	case s.Section != "Cluster", s.Name == "AQUIFER_CLUSTER_ENABLED", s.Name == "FLY_REGION":
	case strings.HasPrefix(s.Name, "AQUIFER_PEER_SECRET") && c.Regions.enabled():
	case !c.Cluster.Enabled:
		return "AQUIFER_CLUSTER_ENABLED is true"
	case needed != "" && !strings.Contains(needed, c.Cluster.Provider):
		return "AQUIFER_CLUSTER_PROVIDER is " + needed
	}
	return ""
}

func (c *Config) checkRegions(r *settings.Report) {
	regions := c.Regions
	r.Check(slices.Contains([]string{"", "off", "jobs", "all"}, regions.Failover), "AQUIFER_REGION_FAILOVER", "one of off, jobs, all", regions.Failover)
	if !regions.enabled() {
		return
	}
	if regions.Self == "" {
		r.Reject("AQUIFER_REGION", "set when regions are configured, unless FLY_REGION is", "")
	} else {
		r.AddError("AQUIFER_REGION", redirect.CheckName(regions.Self))
	}
	if !c.Cluster.Enabled { // checkCluster checks it otherwise
		_, err := cluster.NewSeal(c.NodeID, c.Cluster.PeerSecret...)
		r.AddError("AQUIFER_PEER_SECRET", err)
	}
	if regions.failsOver() && len(c.Cluster.PeerSecret) == 0 {
		r.Reject("AQUIFER_REGION_FAILOVER", "off as long as AQUIFER_PEER_SECRET is not set", regions.Failover)
	}
	switch regions.provider() {
	case regionsStatic:
		static, err := redirect.ParseStatic(regions.Static)
		if err == nil && !slices.ContainsFunc(static, func(region redirect.Region) bool { return region.Name != regions.Self }) {
			err = fmt.Errorf("it must name a region other than this node's own, got %q", strings.Join(regions.Static, ","))
		}
		r.AddError("AQUIFER_REGIONS", err)
		if regions.Provider == "" && len(regions.FlyRegions) > 0 {
			r.Reject("AQUIFER_REGION_PROVIDER", "set when both AQUIFER_REGIONS and AQUIFER_FLY_REGIONS are", "")
		}
	case regionsFlyDNS, regionsFlyMachines:
		regions.checkFly(r)
	default:
		r.Reject("AQUIFER_REGION_PROVIDER", "one of static, fly-dns, fly-machines", regions.Provider)
	}
}

func (c RegionsConfig) checkFly(r *settings.Report) {
	required := "set for the region provider " + c.provider()
	r.Check(c.FlyApp != "", "FLY_APP_NAME", required, "")
	for _, name := range c.FlyRegions {
		r.AddError("AQUIFER_FLY_REGIONS", redirect.CheckName(name))
	}
	r.Check(c.DNSServer == "" || settings.IsHostPort(c.dnsServer()), "AQUIFER_DNS_SERVER", "a host or host:port", c.DNSServer)
	r.Check(c.provider() != regionsFlyMachines || c.FlyAPIToken != "", "FLY_API_TOKEN", required, "")
	_, err := cluster.ParseAddress(c.FlyAPIURL)
	r.Check(c.FlyAPIURL == "" || err == nil, "AQUIFER_FLY_API_URL", "an http or https URL without a path", settings.RedactURL(c.FlyAPIURL))
}

const withoutValkey = " as long as AQUIFER_VALKEY_URL is not set"

// checkSharedStore checks that the shared idempotency store has a Valkey URL.
func (c *Config) checkSharedStore(r *settings.Report) {
	switch {
	case !c.shares():
	case c.Valkey.URL != "":
		r.AddError("AQUIFER_VALKEY_URL", link.Check(c.Valkey.URL))
	case c.Remote.IdempotencyEnabled:
		r.Reject("AQUIFER_REMOTE_IDEMPOTENCY_ENABLED", "false"+withoutValkey, true)
	case c.Remote.ResultEnabled:
		r.Reject("AQUIFER_REMOTE_RESULT_ENABLED", "false"+withoutValkey, true)
	default:
		r.Reject("AQUIFER_DRAIN_SINK", drain.SinkWebhook+withoutValkey, c.Drain.Sink)
	}
}

// checkValkey checks the hash tag and the CA file, if a feature uses Valkey. Invalid URLs are reported elsewhere.
func (c *Config) checkValkey(r *settings.Report) {
	var used []string
	if c.Cluster.Enabled && c.Cluster.Provider == providerValkey {
		used = append(used, c.Cluster.ValkeyURL)
		r.AddError("AQUIFER_VALKEY_HASHTAG", valkey.CheckHashTag(c.Valkey.HashTag))
	}
	if c.shares() || c.Replication.inValkey() {
		used = append(used, c.Valkey.URL)
	}
	for _, url := range used {
		if err := c.Valkey.target(url).Check(); err != nil && link.Check(url) == nil {
			r.AddError("AQUIFER_VALKEY_CA_FILE", err)
			return
		}
	}
}

// problem returns what is wrong with the URL or else with the CA file, and the name of that setting. The error may be nil.
func (c ValkeyConfig) problem() (name string, err error) {
	if err := link.Check(c.URL); err != nil {
		return "AQUIFER_VALKEY_URL", err
	}
	return "AQUIFER_VALKEY_CA_FILE", c.target(c.URL).Check()
}

// valkeyRequired reports whether a feature other than WebSocket uses the Valkey settings, and reports their problems.
func (c *Config) valkeyRequired() bool {
	return c.shares() || c.Replication.inValkey() || c.Cluster.Enabled && c.Cluster.Provider == providerValkey && c.Cluster.ValkeyURL == c.Valkey.URL
}

// warnOfTranscriptStore reports Valkey settings that the store "auto" cannot use. They are no error, because the node
// needs no Valkey then.
func (c *Config) warnOfTranscriptStore(r *settings.Report) {
	if !c.WebSocket.Enabled || c.WebSocket.Store != "auto" || c.Valkey.URL == "" || c.valkeyRequired() {
		return
	}
	if name, err := c.Valkey.problem(); err != nil {
		r.Warnf(name, "%v; WebSocket transcripts are kept on disk instead", err)
	}
}

// checkReplication names an invalid key by its position, never by its value.
func (c *Config) checkReplication(r *settings.Report) {
	for i, key := range c.Replication.Keys {
		if len(key) < replication.MinKeyLength && (c.Replication.inValkey() || c.transcriptsInValkey()) {
			r.AddError("AQUIFER_REPLICATION_KEYS", fmt.Errorf("key %d must have at least %d characters, got %d", i+1, replication.MinKeyLength, len(key)))
		}
	}
	if !c.Replication.inValkey() {
		return
	}
	if len(c.Replication.Keys) == 0 && c.Valkey.URL != "" {
		r.AddError("AQUIFER_REPLICATION_KEYS", errors.New("must be set with AQUIFER_REPLICATION=valkey, because the copies "+
			"hold API keys; give all nodes the same value from openssl rand -base64 32"))
	}
	if c.Valkey.URL == "" {
		r.Reject("AQUIFER_REPLICATION", "auto or off"+withoutValkey, c.Replication.Mode)
	} else if !c.shares() { // checkSharedStore reports it otherwise
		r.AddError("AQUIFER_VALKEY_URL", link.Check(c.Valkey.URL))
	}
	group := c.Replication.Group
	r.Check(cluster.CheckID(group) == nil && !strings.ContainsAny(group, "{}"), "AQUIFER_REPLICATION_GROUP",
		"visible ASCII without commas, equals signs or braces", group)
}

// warnOfOverriddenPlacement reports the placement settings that a cluster defeats.
func (c *Config) warnOfOverriddenPlacement(r *settings.Report) {
	if !c.Cluster.Enabled || c.Registry.URL == "" {
		return
	}
	warn := func(name, value string) {
		if value != "" {
			r.Warnf(name, "the cluster ignores it and forwards any job to any member; unset AQUIFER_CLUSTER_ENABLED to keep the control plane's placement")
		}
	}
	warn("AQUIFER_REGISTRY_RESERVED_FOR", c.Registry.ReservedFor)
	warn("AQUIFER_REGISTRY_ROLE", c.Registry.Role)
	warn("AQUIFER_REGISTRY_POOLS", c.Registry.Pools)
}
