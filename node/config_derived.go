package node

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/cluster/gossip"
	"github.com/aquifer-fleet/aquifer/internal/version"
	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
	"github.com/aquifer-fleet/aquifer/node/internal/api/crosssite"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/tracing"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/registry"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// The values that follow from the settings of optional features.

// memberID returns the ID by which other nodes identify this one.
func (c *Config) memberID() string { return cmp.Or(c.Cluster.SelfID, c.NodeID) }

// nodeTag returns the tag that all job IDs of this node contain.
func (c *Config) nodeTag() job.NodeTag { return job.TagOf(c.memberID()) }

// handsOff reports whether the node hands off work and accepts handoffs. That needs a cluster with a peer secret, because
// otherwise any client could inject jobs as a peer.
func (c *Config) handsOff() bool { return c.Cluster.Enabled && len(c.Cluster.PeerSecret) > 0 }

// copiesToHolder reports whether the node keeps its copies on another member. A control plane that places tenants also
// decides what becomes of a dead node's work.
func (c *Config) copiesToHolder() bool {
	return c.Replication.Mode == "auto" && c.handsOff() && !c.placedByControlPlane()
}

// movesBetweenRegions reports whether jobs can move to and from other regions. Like a handoff, that needs a peer secret.
func (c *Config) movesBetweenRegions() bool {
	return c.Regions.enabled() && len(c.Cluster.PeerSecret) > 0
}

func (c RegionsConfig) failsOver() bool {
	return c.enabled() && c.Failover != "" && c.Failover != "off"
}

// peerBodyBytes returns the largest body that a peer may send. It fits a job with the largest request and the largest response.
func (c *Config) peerBodyBytes() int64 {
	const rest = 1 << 20 // a batch of small jobs
	if c.MaxBodyBytes == 0 {
		return 1 << 30
	}
	return c.routeBodyBytes() + c.MaxResponseBytes + rest
}

// describeGuards returns the same text at all nodes that may send to the same hosts. Releases compare it, so its format must stay.
func (c *Config) describeGuards() string {
	sorted := func(hosts []string) []string { return slices.Sorted(slices.Values(hosts)) }
	egress := c.Egress
	if egress == "auto" {
		egress = "any" // a job carries the rule of its user token
	}
	return fmt.Sprint(egress, sorted(c.EgressAllow), sorted(c.AllowedURLDomains), sorted(c.AllowedWebhookDomains))
}

// self returns this node as a cluster member.
func (c ClusterConfig) self() cluster.Member {
	address, _ := cluster.ParseAddress(c.SelfAddr) // Validate rejects an invalid address
	return cluster.Member{
		ID: c.SelfID, Address: address, Region: c.Region, State: cluster.Active, Capacity: c.MaxActiveUsers, Version: version.String(),
		Protocol: protocol.Current,
	}
}

// describe returns a description that two processes of one member have in common, and that differs between most clusters.
func (c ClusterConfig) describe() string {
	switch {
	case !c.Enabled:
		return "a node without a cluster"
	case c.Provider == providerGossip:
		return "a member that joins " + strings.Join(slices.Sorted(slices.Values(c.Join)), ",")
	case c.Provider == providerValkey:
		server, _ := url.Parse(c.ValkeyURL) // Validate rejects an invalid URL
		return fmt.Sprintf("a member under the prefix %s at %s%s", c.ValkeyPrefix, server.Host, server.Path)
	default:
		return "a static member at " + c.self().Address
	}
}

// logAttrs returns the log attributes that describe the node's membership, or nil without a cluster.
func (c ClusterConfig) logAttrs() []any {
	if !c.Enabled {
		return nil
	}
	return []any{"cluster", c.Provider, "member", c.SelfID, "member_address", c.SelfAddr}
}

// members parses the static member list.
func (c ClusterConfig) members() ([]cluster.Member, error) {
	return cluster.ParseMembers(strings.Join(c.Members, ","))
}

// gossipKeys parses the keys that encrypt gossip.
func (c ClusterConfig) gossipKeys() ([][]byte, error) {
	return gossip.ParseKeys(strings.Join(c.GossipKey, ","))
}

// claimsKeys reports whether the node claims idempotency keys in Valkey. Drain mode with the Valkey sink implies that it does.
func (c *Config) claimsKeys() bool { return c.Remote.IdempotencyEnabled || c.Drain.toValkey() }

// shares reports whether the node uses the shared idempotency store, for keys or for results.
func (c *Config) shares() bool { return c.claimsKeys() || c.Remote.ResultEnabled }

// placedByControlPlane reports whether a control plane may have chosen this node for its tenants. It can assign them in Valkey.
func (c *Config) placedByControlPlane() bool {
	r := c.Registry
	return c.Drain.Enabled || r.URL != "" && (c.Cluster.Provider == providerValkey || r.ReservedFor+r.Role+r.Pools != "")
}

// report returns the fields of a ping that come from the settings.
func (r RegistryConfig) report() registry.Report {
	report := registry.Report{ReservedFor: r.ReservedFor, Role: strings.ToLower(r.Role)}
	for pool := range strings.SplitSeq(r.Pools, ",") {
		if pool = strings.TrimSpace(pool); pool != "" {
			report.Pools = append(report.Pools, pool)
		}
	}
	return report
}

// stdioOnly reports whether the node's only client is on standard input. Such a node opens no API port, because a user may run
// one node for each MCP client.
func (c *Config) stdioOnly() bool {
	return c.Adapters.Name == "mcp-stdio" && !c.Adapters.MCPHTTP && !c.Cluster.Enabled && !c.Regions.enabled() && c.Registry.URL == ""
}

// crossSiteGuard returns the check of browser requests. It also allows the names that other settings give to the node.
func (c *Config) crossSiteGuard() crosssite.Guard {
	hosts := slices.Clone(c.Browsers.AllowedHosts)
	for _, own := range []string{c.Cluster.SelfAddr, c.Adapters.A2APublicURL} {
		if u, err := url.Parse(own); err == nil {
			hosts = append(hosts, u.Hostname())
		}
	}
	return crosssite.Guard{Origins: c.Browsers.AllowedOrigins, Hosts: hosts, TokenRequired: c.Auth.enabled()}
}

// resultStartBytes is how much of a large response is stored with its job's state.
const resultStartBytes = 64 << 10

func (c *Config) hasResultMax() bool {
	const defaultBytes = 16 << 20
	return c.resultMaxSet || c.ResultMaxBytes != defaultBytes
}

func (c *Config) hasRemoteResultMax() bool {
	return c.remoteResultMaxSet || c.Remote.ResultMaxBytes != resultStartBytes
}

// resultBytes returns the size up to which a job keeps its whole response, and how much any other result keeps.
func (c *Config) resultBytes() (whole, other int64) {
	if c.hasResultMax() {
		return c.ResultMaxBytes, c.ResultMaxBytes
	}
	return c.MaxResponseBytes, resultStartBytes
}

// keyedResultBytes returns how much of a body GET /results returns.
func (c *Config) keyedResultBytes() int64 {
	if c.hasRemoteResultMax() {
		return int64(c.Remote.ResultMaxBytes)
	}
	return math.MaxInt64
}

// defaultCompletedTTL is also the shortest minimum retention of a job with a history.
const defaultCompletedTTL = 30 * time.Minute

func (c *Config) hasCompletedTTL() bool {
	return c.completedTTLSet || c.CompletedTTL() != defaultCompletedTTL
}

func (c *Config) hasFailedTTL() bool {
	const defaultSeconds = 7200
	return c.failedTTLSet || c.FailedTTLSeconds != defaultSeconds
}

// history returns how long finished jobs stay while there is room. A retention that the operator has set gets no history.
func (c *Config) history() (h job.History) {
	const day = 24 * time.Hour
	if !c.hasCompletedTTL() {
		h.Completed = 3 * day
		h.Key = day - 30*time.Minute // so that a daily job with a fixed key still runs
	}
	if !c.hasFailedTTL() {
		h.Failed = 14 * day
	}
	return h
}

// keyRetention returns how long a completed job can hold its idempotency key.
func (c *Config) keyRetention() time.Duration { return max(c.CompletedTTL(), c.history().Key) }

// transcriptsInValkey reports whether the node keeps transcripts in Valkey rather than on its disk.
func (c *Config) transcriptsInValkey() bool {
	_, err := c.Valkey.problem()
	return c.WebSocket.Enabled && (c.WebSocket.Store == "valkey" || c.WebSocket.Store == "auto" && c.Valkey.URL != "" && err == nil)
}

// transcriptRetention returns the limits of a transcript. A chat exceeds those that the operator has not set.
func (c *Config) transcriptRetention() transcript.Retention {
	const defaultTTL, defaultEvents, defaultBytes, chatTTL = 24 * time.Hour, 10_000, 64 << 20, 30 * 24 * time.Hour
	ws := c.WebSocket
	r := transcript.Retention{MaxEntries: ws.StreamMaxEvents, MaxBytes: ws.StreamMaxBytes, TTL: seconds(ws.StreamTTLSeconds)}
	r.Chats.AnyNumber = !c.streamEventsSet && r.MaxEntries == defaultEvents
	r.Chats.AnySize = !c.streamBytesSet && r.MaxBytes == defaultBytes
	if !c.streamTTLSet && r.TTL == defaultTTL {
		r.Chats.TTL = chatTTL
	}
	return r
}

// holdGrace returns websocket.Config.HoldGrace, which is 0 unless the environment or the program has set WebSocket.HoldSeconds.
func (c *Config) holdGrace() time.Duration {
	const defaultSeconds = 60
	if !c.holdSet && c.WebSocket.HoldSeconds == defaultSeconds {
		return 0
	}
	return cmp.Or(seconds(c.WebSocket.HoldSeconds), -1)
}

// storeTimeout returns websocket.Config.StoreTimeout, which is 0 unless the environment or the program has set it.
func (c *Config) storeTimeout() time.Duration {
	const defaultSeconds = 5
	if !c.storeRetrySet && c.WebSocket.StoreRetrySeconds == defaultSeconds {
		return 0
	}
	return seconds(c.WebSocket.StoreRetrySeconds)
}

// hasHoldLimit reports whether the environment or the program has set WebSocket.HoldMaxSessions.
func (c *Config) hasHoldLimit() bool {
	const defaultSessions = 1000
	return c.holdLimitSet || c.WebSocket.HoldMaxSessions != defaultSessions
}

// maxHeld allows a hold for every client by default, because a restart of the front door disconnects all at once.
func (c *Config) maxHeld(clients int) int {
	if c.hasHoldLimit() {
		return c.WebSocket.HoldMaxSessions
	}
	return max(c.WebSocket.HoldMaxSessions, clients)
}

// requested reports whether the settings ask for traces, possibly in a form that the node does not support.
func (c TracingConfig) requested() bool {
	return cmp.Or(c.TracesEndpoint, c.Endpoint) != "" && !c.Disabled && !strings.EqualFold(c.Exporter, "none")
}

func (c TracingConfig) enabled() bool {
	name, _ := c.unsupported()
	return c.requested() && name == ""
}

// unsupported returns the variable that selects an unsupported exporter or protocol, or "". Neither prevents the start, because
// platforms set OTEL_ variables for all of their processes.
func (c TracingConfig) unsupported() (name, why string) {
	const only = "only %s is supported, got %q"
	if !slices.Contains(strings.Split(strings.ToLower(c.Exporter), ","), "otlp") {
		return "OTEL_TRACES_EXPORTER", fmt.Sprintf(only, "otlp", c.Exporter)
	}
	if name, protocol := specificOrGeneral("PROTOCOL", c.TracesProtocol, c.Protocol); !strings.EqualFold(protocol, "http/protobuf") {
		return name, fmt.Sprintf(only, "http/protobuf", protocol)
	}
	return "", ""
}

// specificOrGeneral returns the name and the value of the exporter's variable for traces, or else of its variable for all signals.
func specificOrGeneral(suffix, traces, general string) (name, value string) {
	if traces != "" {
		return "OTEL_EXPORTER_OTLP_TRACES_" + suffix, traces
	}
	return "OTEL_EXPORTER_OTLP_" + suffix, general
}

// parse converts the settings for package tracing, and reports the invalid ones.
func (c TracingConfig) parse(nodeID string, r *settings.Report) tracing.Config {
	name, endpoint := specificOrGeneral("ENDPOINT", c.TracesEndpoint, c.Endpoint)
	r.CheckURL(name, endpoint)
	if c.TracesEndpoint == "" {
		endpoint, _ = url.JoinPath(endpoint, "v1/traces") // an invalid URL has been reported
	}
	t := tracing.Config{URL: endpoint, Timeout: milliseconds(c.TimeoutMS), Delay: milliseconds(c.DelayMS), QueueSize: c.QueueSize}
	var err error
	name, headers := specificOrGeneral("HEADERS", c.TracesHeaders, c.Headers)
	t.Headers, err = tracing.ParsePairs(headers)
	r.AddError(name, err)
	if t.Sampler, err = tracing.ParseSampler(c.Sampler, c.SamplerArg); errors.Is(err, tracing.ErrRatio) {
		r.Reject("OTEL_TRACES_SAMPLER_ARG", err.Error(), c.SamplerArg)
	} else if err != nil {
		r.Reject("OTEL_TRACES_SAMPLER", err.Error(), c.Sampler)
	}
	if t.Resource, err = tracing.ParsePairs(c.ResourceAttributes); err != nil {
		r.AddError("OTEL_RESOURCE_ATTRIBUTES", err)
		return t
	}
	t.Resource["service.name"] = cmp.Or(c.ServiceName, t.Resource["service.name"], "aquifer")
	t.Resource["service.instance.id"] = cmp.Or(t.Resource["service.instance.id"], nodeID)
	return t
}
