package node

import (
	"net"
	"net/url"
	"strings"
	"time"

	"golang.org/x/net/http/httpproxy"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/drain"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

// BrowserConfig lists the web pages that may use the node besides its own.
type BrowserConfig struct {
	AllowedOrigins []string `section:"Browsers" env:"AQUIFER_ALLOWED_ORIGINS" unit:"origins" doc:"Comma-separated origins, such as https://app.example.com, whose pages may send requests to the node; * allows all. See docs/operate/security.md."`
	AllowedHosts   []string `env:"AQUIFER_ALLOWED_HOSTS" unit:"hosts" doc:"Comma-separated public DNS names under which browsers reach a node without tokens over plain HTTP; * allows all. Addresses, names without a dot, and names under .localhost, .local, .internal, .flycast, .svc and .home.arpa are always allowed."`
}

// TLSConfig holds the certificate of the API port. Without one, the port serves plain HTTP.
type TLSConfig struct {
	CertFile string `section:"TLS" env:"AQUIFER_TLS_CERT_FILE" unit:"path" doc:"PEM file with the certificate chain of the API port and of routes' own ports, which then serve only HTTPS, with TLS 1.2 or later. The node notices a renewal within 10 s, and keeps the previous certificate if the new one is invalid. An aquifer command that calls a node on its own machine does not verify the certificate, unless AQUIFER_SERVER is an https URL and the command has this variable too. See docs/operate/security.md."`
	KeyFile  string `env:"AQUIFER_TLS_KEY_FILE" unit:"path" doc:"PEM file with the certificate's private key."`
}

func (c TLSConfig) enabled() bool { return c.CertFile != "" }

// OutboundProxyConfig configures the HTTP proxy for requests to targets and webhook receivers.
type OutboundProxyConfig struct {
	Enabled bool   `section:"Outbound proxy" env:"AQUIFER_EGRESS_PROXY" envDefault:"false" doc:"Sends requests to targets and webhook receivers through HTTPS_PROXY and HTTP_PROXY. The egress guard then cannot check what a name resolves to. Connections to peers, other regions, Valkey and the trace collector stay direct. See docs/operate/security.md."`
	HTTPS   string `env:"HTTPS_PROXY" default:"https_proxy" unit:"URL" secret:"url" doc:"Proxy for https URLs and WebSocket backends, as http://[user:password@]host[:port]."`
	HTTP    string `env:"HTTP_PROXY" default:"http_proxy" unit:"URL" secret:"url" doc:"Proxy for http URLs."`
	Exclude string `env:"NO_PROXY" default:"no_proxy" doc:"Comma-separated domains, addresses and CIDRs that the node reaches directly. Loopback addresses never use a proxy."`
}

// selector returns the function for egress.Config.Proxy, or nil if the proxy is off.
func (c OutboundProxyConfig) selector() func(*url.URL) *url.URL {
	if !c.Enabled {
		return nil
	}
	proxyFor := (&httpproxy.Config{HTTPSProxy: c.HTTPS, HTTPProxy: c.HTTP, NoProxy: c.Exclude}).ProxyFunc()
	return func(destination *url.URL) *url.URL {
		proxy, _ := proxyFor(destination) // fails only under CGI
		return proxy
	}
}

// SigningConfig configures the signatures of webhooks, drain batches and registry pings, and the rest of the L8 protocol.
type SigningConfig struct {
	WebhookSecrets   []string `section:"Webhook signatures and L8" env:"AQUIFER_WEBHOOK_SECRET" unit:"secrets" secret:"true" doc:"Standard Webhooks secret: whsec_ followed by 24 to 64 bytes in base64. During a rotation, a comma-separated list of secrets that all sign. See docs/guides/webhooks.md."`
	L8PrivateKey     string   `env:"L8_PRIVATE_KEY" secret:"true" doc:"The node's Ed25519 private key of 64 bytes, in base64. It replaces the key file. To give all nodes one key, set it to the output of base64 -w0 .l8-key. See docs/guides/webhooks.md."`
	L8KeyPath        string   `env:"L8_KEY_PATH" unit:"path" default:".l8-key in the working directory if it exists, else beside DB_PATH" doc:"File of the node's L8 key, which is created if it is missing. The trust files are in the directory l8-trust beside it."`
	SchemaValidation bool     `env:"AQUIFER_L8_SCHEMA_VALIDATION" envDefault:"false" doc:"Responds with 422 to a job whose body does not match the JSON Schema that its target publishes. See docs/reference/pacing.md."`
}

// The values of AQUIFER_CLUSTER_PROVIDER.
const (
	providerStatic = "static"
	providerGossip = "gossip"
	providerValkey = "valkey"
)

// ClusterConfig configures the node's membership in a cluster.
type ClusterConfig struct {
	Enabled         bool     `section:"Cluster" env:"AQUIFER_CLUSTER_ENABLED" envDefault:"false" doc:"Makes the node a member of a cluster. One member owns each tenant's jobs, and the other members forward that tenant's requests to it."`
	Provider        string   `env:"AQUIFER_CLUSTER_PROVIDER" envDefault:"static" oneof:"static,gossip,valkey" doc:"How members discover each other."`
	SelfID          string   `env:"AQUIFER_CLUSTER_SELF_ID" default:"AQUIFER_NODE_ID" doc:"This node's ID in the cluster: visible ASCII without commas or equals signs. The ID must stay with the node's disk, and two running nodes must never share one."`
	SelfAddr        string   `env:"AQUIFER_CLUSTER_SELF_ADDR" unit:"URL" doc:"Base URL at which the other nodes reach this one, such as http://10.0.0.1:8080 but never http://0.0.0.0:8080. Required in a cluster."`
	Members         []string `env:"AQUIFER_CLUSTER_MEMBERS" provider:"static" unit:"id=URL" doc:"static: comma-separated list of all nodes. It may include this node."`
	MaxActiveUsers  int      `env:"AQUIFER_CLUSTER_MAX_ACTIVE_USERS" provider:"gossip or valkey" envDefault:"100" unit:"tenants" min:"1" max:"1000000000" doc:"This node's weight when tenants are distributed among the members. It is not a limit. With valkey, a node that owns this many users gets no new ones while other nodes have room, and a user keeps its owner until it has been idle for 5 minutes. Set it above a node's usual number, or Valkey checks every node for each new user."`
	PruneTTLSeconds int      `env:"AQUIFER_CLUSTER_PRUNE_TTL_SECONDS" hidden:"true" envDefault:"30" unit:"s" min:"1" max:"3600" doc:"How long an unreachable node is skipped, unless it responds again earlier. A lower value finds a recovered node sooner; with a higher value, fewer requests wait for a node that is still down."`
	GossipBind      string   `env:"AQUIFER_CLUSTER_GOSSIP_BIND" provider:"gossip" envDefault:":7946" unit:"ip:port or :port" doc:"gossip: address on which this node listens for gossip, over UDP and TCP."`
	GossipAdvertise string   `env:"AQUIFER_CLUSTER_GOSSIP_ADVERTISE" provider:"gossip" default:"host of AQUIFER_CLUSTER_SELF_ADDR" unit:"host:port" doc:"gossip: address at which the other nodes reach this node's gossip port."`
	Join            []string `env:"AQUIFER_CLUSTER_JOIN" provider:"gossip" unit:"host:port" doc:"gossip: comma-separated seed nodes. A DNS name stands for all its addresses and is resolved again periodically. Such a name must also resolve to the nodes that are not ready yet. One list can serve all regions. A node that reaches no seed for 10 s serves alone, and keeps trying."`
	GossipKey       []string `env:"AQUIFER_CLUSTER_GOSSIP_KEY" provider:"gossip" unit:"base64" secret:"true" doc:"gossip: comma-separated keys of 16, 24 or 32 bytes. The first key encrypts, and any key decrypts. Without a key, gossip is not encrypted, and admits only loopback and AQUIFER_TRUSTED_NETWORKS. Nodes with and without a key do not see each other. Restart all nodes together to add the first key, and rotate it like AQUIFER_PEER_SECRET."`
	ValkeyURL       string   `env:"AQUIFER_CLUSTER_VALKEY_URL" provider:"valkey" default:"AQUIFER_VALKEY_URL" unit:"URL" secret:"url" doc:"valkey: URL of the Valkey that all members share."`
	ValkeyPrefix    string   `env:"AQUIFER_CLUSTER_VALKEY_PREFIX" provider:"valkey" envDefault:"aqueduct:" doc:"valkey: prefix of the cluster's keys. Nodes with the same prefix form one cluster, so give each region its own."`
	ValkeyTimeoutMS int      `env:"AQUIFER_CLUSTER_VALKEY_TIMEOUT_MS" hidden:"true" provider:"valkey" envDefault:"50" auto:"true" unit:"ms" min:"1" max:"10000" doc:"valkey: timeout of each command. auto is 50 ms plus three measured round trips. A lower value delays requests less when Valkey is failing; a higher value tolerates a slow Valkey."`
	HeartbeatSecs   int      `env:"AQUIFER_CLUSTER_HEARTBEAT_SECONDS" hidden:"true" provider:"valkey" envDefault:"5" unit:"s" min:"1" max:"3600" doc:"valkey: time between two heartbeats."`
	InstanceTTLSecs int      `env:"AQUIFER_CLUSTER_INSTANCE_TTL_SECONDS" hidden:"true" provider:"valkey" envDefault:"15" unit:"s" min:"1" max:"86400" doc:"valkey: how long a node counts as alive after its last heartbeat. It is raised to three heartbeat intervals if it is lower."`
	IdleSecs        int      `env:"AQUIFER_CLUSTER_ASSIGNMENT_IDLE_SECONDS" hidden:"true" provider:"valkey" envDefault:"300" unit:"s" min:"1" max:"86400" doc:"valkey: how long a tenant stays assigned to its owner after its last request."`
	PeerSecret      []string `env:"AQUIFER_PEER_SECRET" unit:"secrets" secret:"true" doc:"Comma-separated secrets of at least 16 bytes that authenticate nodes to each other. The first secret signs, and a signature from any of them is accepted. Without a secret, any client in AQUIFER_TRUSTED_NETWORKS can pose as another node, and no jobs are handed off or copied. You can add the secret to a running cluster one node at a time. To change this variable, restart the nodes one at a time in three rounds: first with both secrets, then with the new one in front, and then without the old one."`

	// FromEnv applies these three to PeerSecret. A program sets PeerSecret itself.
	PeerSecretFile   string `env:"AQUIFER_PEER_SECRET_FILE" unit:"path" doc:"File with the peer secrets, one on each line, in place of AQUIFER_PEER_SECRET. The first signs. SIGHUP reloads it."`
	SpareSecret      string `env:"AQUIFER_PEER_SECRET_SPARE" unit:"secret" secret:"true" doc:"One more secret that the node accepts besides those in AQUIFER_PEER_SECRET. Use it to rotate a secret that you cannot read back, as on Fly.io."`
	SpareSecretSigns bool   `env:"AQUIFER_PEER_SECRET_SPARE_SIGNS" envDefault:"false" doc:"Signs with AQUIFER_PEER_SECRET_SPARE instead of the first secret in AQUIFER_PEER_SECRET."`

	Region string `env:"FLY_REGION" doc:"Region of this node."`
}

// PruneTTL returns how long an unreachable node is skipped.
func (c ClusterConfig) PruneTTL() time.Duration { return seconds(c.PruneTTLSeconds) }

// The values of AQUIFER_REGION_PROVIDER.
const (
	regionsStatic      = "static"
	regionsFlyDNS      = "fly-dns"
	regionsFlyMachines = "fly-machines"
)

// RegionsConfig configures the redirect of /proxy requests to other regions. It is off unless Provider, Static or
// FlyRegions is set.
type RegionsConfig struct {
	Self                string   `section:"Regions" env:"AQUIFER_REGION" default:"FLY_REGION" doc:"Name of this node's region. Gossip ignores the nodes of other regions."`
	Provider            string   `env:"AQUIFER_REGION_PROVIDER" default:"static with AQUIFER_REGIONS, fly-dns with AQUIFER_FLY_REGIONS, else off" doc:"How the other regions are found: static, fly-dns or fly-machines. fly-dns reads the AAAA records of REGION.APP.internal, and fly-machines asks the Machines API. Neither starts Machines. See docs/operate/regions.md."`
	Static              []string `env:"AQUIFER_REGIONS" unit:"region=URL" doc:"static: comma-separated seeds of the regions. Repeat a name for several seeds. With a peer secret, the node learns each region's other members. Use https outside a private network. If the regions cannot reach each other's AQUIFER_CLUSTER_SELF_ADDR, list each node's other address, or the region's load balancer."`
	FlyRegions          []string `env:"AQUIFER_FLY_REGIONS" unit:"regions" doc:"fly-dns and fly-machines: comma-separated regions to use. Empty means all regions of the app."`
	PollSeconds         int      `env:"AQUIFER_FLY_POLL_INTERVAL_SECONDS" envDefault:"30" unit:"s" min:"1" max:"3600" doc:"Time between two rounds of discovery and latency checks, with any provider. With fly-machines and more than about 20 Machines, raise it to stay within the API's rate limit."`
	MaxHops             int      `env:"AQUIFER_REDIRECT_MAX_HOPS" envDefault:"3" unit:"regions" min:"1" max:"16" doc:"How many other regions one request may try."`
	GateCooldownSeconds int      `env:"AQUIFER_REDIRECT_GATE_COOLDOWN_SECONDS" envDefault:"500" unit:"s" min:"0" max:"86400" doc:"How long a target's requests are not redirected after no region could serve one; 0 turns this cooldown off. Meanwhile, a request that needs a redirect gets 429, and aquifer regions shows a closed gate. The cooldown ends early when another region becomes live."`
	RetryAfterSeconds   int      `env:"AQUIFER_REDIRECT_EXHAUSTED_RETRY_AFTER_SECONDS" envDefault:"900" unit:"s" min:"1" max:"86400" doc:"Retry-After of the 429 response that is sent when no region can serve a request."`
	DNSServer           string   `env:"AQUIFER_DNS_SERVER" hidden:"true" default:"[fdaa::3]:53" unit:"host:port" doc:"fly-dns: the DNS server for the names of the regions. The port may be left out."`
	FlyAPIURL           string   `env:"AQUIFER_FLY_API_URL" hidden:"true" default:"http://_api.internal:4280" unit:"URL" doc:"fly-machines: base URL of the Machines API."`
	FlyAPIToken         string   `env:"FLY_API_TOKEN" secret:"true" doc:"fly-machines: a Fly.io token that may list the app's Machines. A deploy token can also modify the app."`
	FlyApp              string   `env:"FLY_APP_NAME" hidden:"true" doc:"Name of the Fly.io app. Fly.io sets it."`
	FlyProcessGroup     string   `env:"FLY_PROCESS_GROUP" hidden:"true" doc:"fly-machines: only Machines of this process group are nodes. Fly.io sets it."`
	Failover            string   `env:"AQUIFER_REGION_FAILOVER" default:"off" unit:"off, jobs or all" doc:"With jobs, this region's jobs move to another region if this one is lost or cannot connect to their target. With all, jobs for private addresses move too. With either, the region shares its idempotency keys with the others. See docs/operate/regions.md."`
}

// provider returns the provider in effect, or "" if redirects are off.
func (c RegionsConfig) provider() string {
	switch {
	case c.Provider != "":
		return c.Provider
	case len(c.Static) > 0:
		return regionsStatic
	case len(c.FlyRegions) > 0:
		return regionsFlyDNS
	default:
		return ""
	}
}

func (c RegionsConfig) enabled() bool { return c.provider() != "" }

// dnsServer returns AQUIFER_DNS_SERVER with a port, or "" if it is not set.
func (c RegionsConfig) dnsServer() string {
	if host := strings.Trim(c.DNSServer, "[]"); settings.IsHostName(host) && host != "" {
		return net.JoinHostPort(host, "53")
	}
	return c.DNSServer
}

// ValkeyConfig configures the connection to Valkey.
type ValkeyConfig struct {
	URL     string `section:"Valkey" env:"AQUIFER_VALKEY_URL" unit:"URL" secret:"url" doc:"URL of Valkey: redis://, rediss://, valkey:// or valkeys://, with user, password, host, port and database. The parameter addr= adds further addresses, and master_set= selects Sentinel."`
	CAFile  string `env:"AQUIFER_VALKEY_CA_FILE" unit:"path" doc:"PEM file with the CA certificates to trust instead of the system's. The node notices a change within 10 s."`
	HashTag string `env:"AQUIFER_VALKEY_HASHTAG" doc:"Hash tag that keeps the cluster's keys in one slot of a Valkey Cluster. Leave it empty for any other Valkey."`

	FleetName string `env:"AQUIFER_FLEET_NAME" unit:"name" doc:"Name under which all of the fleet's keys in Valkey stand, so that several fleets can use one Valkey. All nodes of all regions need the same name. Data under another name is not read. The name has up to 64 ASCII letters, digits, dots, hyphens and underscores. See docs/operate/replication.md."`
}

// target returns the Valkey at url, which need not be c.URL.
func (c ValkeyConfig) target(url string) link.Target { return link.Target{URL: url, CAFile: c.CAFile} }

// DrainConfig configures drain mode, which reports finished jobs to a sink and clears an idle node for its next tenant.
type DrainConfig struct {
	Enabled        bool   `section:"Drain mode" env:"AQUIFER_DRAIN_ENABLED" envDefault:"false" doc:"Reports every finished job to a sink, and deletes the reported jobs once the node is idle. See docs/operate/control-plane.md."`
	Sink           string `env:"AQUIFER_DRAIN_SINK" envDefault:"webhook" oneof:"webhook,valkey" doc:"Where finished jobs are reported. valkey writes each idempotency key and its job to the shared idempotency store, as AQUIFER_REMOTE_IDEMPOTENCY_ENABLED does."`
	WebhookURL     string `env:"AQUIFER_DRAIN_WEBHOOK_URL" unit:"URL" secret:"url" doc:"URL of the webhook sink. Required in drain mode with that sink."`
	TimerSeconds   int    `env:"AQUIFER_DRAIN_TIMER_SECONDS" envDefault:"45" unit:"s" min:"1" max:"86400" doc:"How long the node must be idle before it reports its remaining jobs and is released for the next tenant."`
	BatchEnabled   bool   `env:"AQUIFER_DRAIN_BATCH_ENABLED" envDefault:"false" doc:"Also reports finished jobs periodically while the node is busy."`
	BatchSeconds   int    `env:"AQUIFER_DRAIN_BATCH_INTERVAL_SECONDS" envDefault:"60" unit:"s" min:"1" max:"86400" doc:"Time between two periodic reports."`
	BatchMaxEvents int    `env:"AQUIFER_DRAIN_BATCH_MAX_EVENTS" envDefault:"1000" min:"1" max:"10000" doc:"Largest number of jobs in one report."`
}

// interval returns the time between periodic reports, or 0 if they are off.
func (d DrainConfig) interval() time.Duration {
	if !d.BatchEnabled {
		return 0
	}
	return seconds(d.BatchSeconds)
}

// toValkey reports whether drain mode is on and its sink is Valkey.
func (d DrainConfig) toValkey() bool { return d.Enabled && d.Sink == drain.SinkValkey }

// RemoteConfig configures the shared idempotency store, which keeps the keys and results of several nodes in Valkey.
type RemoteConfig struct {
	IdempotencyEnabled bool   `section:"Shared idempotency store" env:"AQUIFER_REMOTE_IDEMPOTENCY_ENABLED" envDefault:"false" doc:"Deduplicates jobs across all nodes that share a Valkey. The node claims each idempotency key there before it stores the job."`
	TimeoutMS          int    `env:"AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS" envDefault:"25" auto:"true" unit:"ms" min:"1" max:"10000" doc:"How long a request waits for Valkey before the node retries, asks its peers or responds with 503. auto is 25 ms plus three measured round trips. A lower value delays requests less when Valkey is failing; a higher value tolerates a slow Valkey."`
	IdempotencyPrefix  string `env:"AQUIFER_REMOTE_IDEMPOTENCY_PREFIX" envDefault:"aqueduct:idempotency:" doc:"Prefix of the idempotency keys in Valkey. The SHA-256 of user_id, a colon and idempotent_key follows it."`
	TTLSeconds         int    `env:"AQUIFER_REMOTE_IDEMPOTENCY_TTL_SECONDS" envDefault:"7200" unit:"s" min:"1" max:"31536000" doc:"How long Valkey keeps the key and the result of a finished job. An unfinished job keeps its key."`
	ResultEnabled      bool   `env:"AQUIFER_REMOTE_RESULT_ENABLED" envDefault:"false" doc:"Stores job results in Valkey, so that any node can serve them at GET /results."`
	ResultPrefix       string `env:"AQUIFER_REMOTE_RESULT_PREFIX" envDefault:"aqueduct:result:" doc:"Prefix of the result keys in Valkey."`
	ResultMaxBytes     int    `env:"AQUIFER_REMOTE_RESULT_MAX_BYTES" envDefault:"65536" auto:"true" unit:"bytes" min:"0" max:"16777216" doc:"How much of a response body Valkey stores; 0 keeps none. auto is 64 KiB. A number also limits what GET /results returns."`
}

// Timeout returns how long a request waits for Valkey at most.
func (r RemoteConfig) Timeout() time.Duration { return milliseconds(r.TimeoutMS) }

// TTL returns how long Valkey keeps the key and the result of a finished job.
func (r RemoteConfig) TTL() time.Duration { return seconds(r.TTLSeconds) }

// RegistryConfig configures the heartbeats that the node sends to a control plane.
type RegistryConfig struct {
	URL             string `section:"Registry" env:"AQUIFER_REGISTRY_URL" unit:"URL" secret:"url" doc:"URL of a control plane, such as Canalis, to which the node sends heartbeats; off when empty. With AQUIFER_EGRESS=public, list a private control plane in AQUIFER_EGRESS_ALLOW, which lets jobs call it too. See docs/operate/control-plane.md."`
	IntervalSeconds int    `env:"AQUIFER_REGISTRY_INTERVAL_SECONDS" envDefault:"15" unit:"s" min:"1" max:"3600" doc:"Longest time between two heartbeats. With a higher value, a dead node appears alive longer. Canalis drops a node after 45 s without a heartbeat."`
	ReservedFor     string `env:"AQUIFER_REGISTRY_RESERVED_FOR" doc:"User ID for which the control plane should reserve this node. The node itself accepts jobs of any user."`
	Role            string `env:"AQUIFER_REGISTRY_ROLE" unit:"http or ws" doc:"The only kind of traffic that the control plane should send to this node. Empty means both kinds."`
	Pools           string `env:"AQUIFER_REGISTRY_POOLS" unit:"names" doc:"Comma-separated pools of the control plane to which this node belongs."`
}

// Interval returns the longest time between two heartbeats.
func (r RegistryConfig) Interval() time.Duration { return seconds(r.IntervalSeconds) }

// WebSocketConfig configures GET /websocket.
type WebSocketConfig struct {
	Enabled                 bool     `section:"WebSocket" env:"AQUIFER_WS_ENABLED" envDefault:"true" doc:"Serves GET /websocket; with false, it responds with 404. See docs/guides/websocket-gateway.md."`
	DefaultUpstream         string   `env:"AQUIFER_WS_DEFAULT_UPSTREAM" unit:"URL" secret:"url" doc:"ws:// or wss:// backend for handshakes without X-Aqueduct-Upstream-URL, which browsers cannot set. Because the node forwards cookies, only pages of its own origin and of AQUIFER_WS_ALLOWED_ORIGINS may use it."`
	DefaultUpstreamProtocol string   `env:"AQUIFER_WS_DEFAULT_UPSTREAM_PROTOCOL" envDefault:"aqueduct.v1" oneof:"aqueduct.v1,raw" doc:"What the default backend speaks; raw is any WebSocket server."`
	AllowedOrigins          []string `env:"AQUIFER_WS_ALLOWED_ORIGINS" unit:"origins" doc:"Comma-separated origins, such as https://app.example.com, that may use the default backend besides the node's own; * allows all."`

	Store             string `env:"AQUIFER_WS_STORE" envDefault:"auto" oneof:"auto,valkey,pebble" doc:"Where transcripts are kept; auto is valkey if AQUIFER_VALKEY_URL is set, else pebble, in DB_PATH/websocket."`
	StoreRetrySeconds int    `env:"AQUIFER_WS_STORE_RETRY_SECONDS" hidden:"true" envDefault:"5" auto:"true" unit:"s" min:"1" max:"3600" doc:"How long a session waits for a failing store before it is closed with 1013. auto is 5 s, or 45 s for a session that needs Valkey."`
	AllowUnrecorded   bool   `env:"AQUIFER_WS_ALLOW_UNRECORDED" envDefault:"false" doc:"Serves clients that send on_store_failure=relay without recording while the store is unavailable."`
	StreamPrefix      string `env:"AQUIFER_WS_STREAM_PREFIX" envDefault:"aqueduct:ws:" doc:"valkey: prefix of the transcripts' keys."`
	StreamMaxEvents   int    `env:"AQUIFER_WS_STREAM_MAX_EVENTS" envDefault:"10000" auto:"true" unit:"entries" min:"1" max:"10000000" doc:"How many of its latest entries a transcript keeps. auto is 10,000, and any number for a chat. See docs/guides/websocket-gateway.md."`
	StreamMaxBytes    int64  `env:"AQUIFER_WS_STREAM_MAX_BYTES" envDefault:"67108864" auto:"true" unit:"bytes" min:"0" max:"1099511627776" doc:"Size above which a transcript's oldest entries are trimmed; 0 for no limit. auto is 64 MiB, and any size for a chat. A small store lowers a limit."`
	StreamTTLSeconds  int    `env:"AQUIFER_WS_STREAM_TTL_SECONDS" envDefault:"86400" auto:"true" unit:"s" min:"1" max:"31536000" doc:"How long a transcript is kept after its last entry. auto is a day, and 30 days for a chat while there is room. The transcript of a connected session does not expire. Like the two limits above, a value that you set applies to chats too, from their next entry on."`
	ReadBatch         int    `env:"AQUIFER_WS_READ_BATCH" hidden:"true" envDefault:"100" unit:"entries" min:"1" max:"10000" doc:"Entries in one read of a replay."`
	ReadBlockMS       int    `env:"AQUIFER_WS_READ_BLOCK_MS" hidden:"true" envDefault:"1000" unit:"ms" min:"0" max:"3600000" doc:"Has no effect, because no read blocks or polls."`
	ReaderShards      int    `env:"AQUIFER_WS_READER_SHARDS" hidden:"true" envDefault:"8" min:"1" max:"256" doc:"valkey: pub/sub connections that all sessions share."`

	MaxMessageBytes         int64 `env:"AQUIFER_WS_MAX_MESSAGE_BYTES" envDefault:"1048576" unit:"bytes" min:"1" max:"268435456" doc:"Largest message from a client or a backend, after decompression. At a site's port, the limit is 32 MiB, or a sixteenth of the memory limit if that is less, and this setting can only raise it. Clients must allow for larger messages, because encoding lengthens those of a raw backend."`
	HandshakeTimeoutSeconds int   `env:"AQUIFER_WS_HANDSHAKE_TIMEOUT_SECONDS" envDefault:"10" unit:"s" min:"1" max:"3600" doc:"Timeout of a handshake with a backend, and of the store's part in a client's handshake."`
	PingIntervalSeconds     int   `env:"AQUIFER_WS_PING_INTERVAL_SECONDS" envDefault:"20" unit:"s" min:"1" max:"3600" doc:"Time between pings to clients and backends; two missed pongs end a connection."`
	ReconnectMaxSeconds     int   `env:"AQUIFER_WS_RECONNECT_MAX_SECONDS" hidden:"true" envDefault:"30" unit:"s" min:"1" max:"86400" doc:"Longest backoff between attempts to reach a backend, unless its Retry-After is longer."`
	DrainGraceSeconds       int   `env:"AQUIFER_WS_DRAIN_GRACE_SECONDS" envDefault:"5" unit:"s" min:"0" max:"3600" doc:"At shutdown, the time between the message server_draining and the close with code 1012. WebSockets through routes stay open as long. It is shortened to fit into AQUIFER_SHUTDOWN_TIMEOUT_SECONDS."`
	DrainAnswerSeconds      int   `env:"AQUIFER_WS_DRAIN_ANSWER_SECONDS" envDefault:"0" unit:"s" min:"0" max:"3600" doc:"How long a stopping cluster node keeps recording a raw backend that is still sending, and a pause waits for it; 0 waits as long as for HTTP calls. Set it to 10 if your backends send endless feeds, which would delay each stop."`

	MaxClientConnections   int     `env:"AQUIFER_WS_MAX_CLIENT_CONNECTIONS" envDefault:"1000" auto:"true" min:"1" max:"10000000" doc:"Client sockets at /websocket above which handshakes get 429. auto is 1,000, and up to 10,000 as far as memory and file descriptors allow. WebSockets through routes are counted separately, against the same value. At a route's own port, only a number applies."`
	MaxUpstreamConnections int     `env:"AQUIFER_WS_MAX_UPSTREAM_CONNECTIONS" envDefault:"10000" min:"1" max:"10000000" doc:"Backend connections above which new client sockets wait. Connections whose client is away do not count. A backend can lower the limit."`
	MaxWaitingConnections  int     `env:"AQUIFER_WS_MAX_WAITING_CONNECTIONS" envDefault:"10000" min:"1" max:"10000000" doc:"Client sockets that may wait for a backend connection. Beyond that, a handshake gets 429, unless its backend has fewer waiting sockets than the average."`
	ConnectRPS             float64 `env:"AQUIFER_WS_CONNECT_RPS" envDefault:"20" auto:"true" unit:"handshakes/s" min:"0.001" max:"1000000000" doc:"Highest rate of handshakes with backends; a backend can lower it. auto is 20, and unless the backend sets a rate, the node goes faster while handshakes stay quick."`
	SlowStartRPS           float64 `env:"AQUIFER_WS_SLOW_START_RPS" hidden:"true" envDefault:"1" unit:"handshakes/s" min:"0.001" max:"1000000000" doc:"Rate of handshakes with a backend at the start and after a failed handshake. Each successful handshake doubles it."`

	HoldSeconds     int `env:"AQUIFER_WS_HOLD_SECONDS" envDefault:"60" auto:"true" unit:"s" min:"0" max:"86400" doc:"How long a raw backend's connection stays open and recorded without a client. auto is 60 s, or 5 minutes for a site's socket without a name. Each message restarts that time, for up to 10 minutes."`
	HoldMaxSessions int `env:"AQUIFER_WS_HOLD_MAX_SESSIONS" envDefault:"1000" auto:"true" min:"1" max:"10000000" doc:"How many raw backend connections may stay open without a client. auto is 1,000, and rises with the limit on client sockets."`
	HoldMaxBytes    int `env:"AQUIFER_WS_HOLD_MAX_BYTES" envDefault:"8388608" unit:"bytes" min:"1" max:"1073741824" doc:"How much the node records for a client that is away. It then stops reading from that client's backend."`
}

// AdaptersConfig selects the built-in adapters. Package node does not link the adapters, so the program that creates the node
// must pass each selected adapter in Deps.Adapters.
type AdaptersConfig struct {
	Name         string `section:"MCP and A2A" env:"AQUIFER_ADAPTER" envDefault:"http" oneof:"http,mcp-stdio,a2a" doc:"mcp-stdio serves one MCP client on standard input and output, and opens the API port only for AQUIFER_MCP_HTTP, a cluster, regions or a registry. a2a adds the A2A endpoint to the API port. See docs/guides/agents.md."`
	MCPHTTP      bool   `env:"AQUIFER_MCP_HTTP" envDefault:"false" doc:"Serves MCP over streamable HTTP at /mcp on the API port."`
	A2APublicURL string `env:"AQUIFER_A2A_PUBLIC_URL" unit:"URL" secret:"url" doc:"URL of the A2A endpoint in the agent card. When empty, the card names the host from which the client has fetched the card."`
}

// TracingConfig configures OpenTelemetry traces. Tracing is off unless Endpoint or TracesEndpoint is set.
type TracingConfig struct {
	Endpoint           string `section:"Tracing" env:"OTEL_EXPORTER_OTLP_ENDPOINT" unit:"URL" secret:"url" doc:"Base URL of an OTLP/HTTP collector, to which the node appends /v1/traces. Tracing is off unless an endpoint is set. The only protocol is http/protobuf, without compression or client certificates. See docs/operate/monitoring.md."`
	TracesEndpoint     string `env:"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT" unit:"URL" secret:"url" doc:"Complete URL for traces. It replaces OTEL_EXPORTER_OTLP_ENDPOINT."`
	Headers            string `env:"OTEL_EXPORTER_OTLP_HEADERS" unit:"key=value pairs" secret:"true" doc:"Comma-separated headers for the collector, with percent-encoded values."`
	TracesHeaders      string `env:"OTEL_EXPORTER_OTLP_TRACES_HEADERS" unit:"key=value pairs" secret:"true" doc:"Replaces OTEL_EXPORTER_OTLP_HEADERS."`
	Protocol           string `env:"OTEL_EXPORTER_OTLP_PROTOCOL" hidden:"true" envDefault:"http/protobuf" unit:"protocol" doc:"Only http/protobuf is supported. With another protocol, the node logs a warning and tracing is off."`
	TracesProtocol     string `env:"OTEL_EXPORTER_OTLP_TRACES_PROTOCOL" hidden:"true" unit:"protocol" doc:"Replaces OTEL_EXPORTER_OTLP_PROTOCOL."`
	TimeoutMS          int    `env:"OTEL_EXPORTER_OTLP_TIMEOUT" envDefault:"10000" unit:"ms" min:"0" max:"3600000" doc:"Time limit for the export of one batch of spans, including retries; 0 means no limit."`
	ServiceName        string `env:"OTEL_SERVICE_NAME" default:"aquifer" unit:"name" doc:"The service.name of the node's spans."`
	ResourceAttributes string `env:"OTEL_RESOURCE_ATTRIBUTES" unit:"key=value pairs" doc:"Comma-separated attributes that describe the node, with percent-encoded values."`
	Sampler            string `env:"OTEL_TRACES_SAMPLER" envDefault:"parentbased_always_on" unit:"name" doc:"always_on, always_off or traceidratio. With the prefix parentbased_, the sampler applies only to requests without a traceparent."`
	SamplerArg         string `env:"OTEL_TRACES_SAMPLER_ARG" envDefault:"1" unit:"0 to 1" doc:"Fraction of traces that traceidratio records."`
	DelayMS            int    `env:"OTEL_BSP_SCHEDULE_DELAY" envDefault:"1000" unit:"ms" min:"1" max:"3600000" doc:"Longest time between two exports. A crash loses the spans of this interval."`
	QueueSize          int    `env:"OTEL_BSP_MAX_QUEUE_SIZE" envDefault:"8192" unit:"spans" min:"1" max:"10000000" doc:"Number of spans that may wait for export. Further spans are dropped."`
	Exporter           string `env:"OTEL_TRACES_EXPORTER" envDefault:"otlp" unit:"otlp or none" doc:"none turns tracing off."`
	Disabled           bool   `env:"OTEL_SDK_DISABLED" envDefault:"false" doc:"Turns tracing off."`
}

// ReplicationConfig configures the second copies of jobs.
type ReplicationConfig struct {
	Mode            string   `section:"Replication" env:"AQUIFER_REPLICATION" envDefault:"auto" oneof:"auto,off,valkey" doc:"Where the node keeps a second copy of each job, so that the job outlives its disk. auto uses another member, in a cluster with AQUIFER_PEER_SECRET. valkey uses AQUIFER_VALKEY_URL. auto keeps no copies in drain mode, under a control plane that places users, or with a store of your own. A member with off can stay in a cluster whose other nodes replicate. See docs/operate/replication.md."`
	Keys            []string `env:"AQUIFER_REPLICATION_KEYS" unit:"secrets" secret:"true" doc:"Comma-separated random secrets of at least 32 characters. The first encrypts the copies and the WebSocket transcripts in Valkey, and any decrypts. Replication to Valkey requires one."`
	WaitReplicas    int      `env:"AQUIFER_REPLICATION_WAIT_REPLICAS" envDefault:"0" unit:"replicas" min:"0" max:"16" doc:"How many of Valkey's own replicas must have a job before it counts as replicated."`
	Group           string   `env:"AQUIFER_REPLICATION_GROUP" envDefault:"default" doc:"Name of the group of nodes that take over each other's jobs. Separate clusters of one fleet need different groups. With regions, the region's name is appended. So give all regions of a fleet the same value."`
	TakeoverSeconds int      `env:"AQUIFER_TAKEOVER_SECONDS" envDefault:"60" unit:"s" min:"1" max:"86400" doc:"How long a node must have reached no peer, nor Valkey, before other nodes take over its jobs. A lower value resumes them sooner, but runs jobs twice after a shorter network fault."`
}

func (c ReplicationConfig) inValkey() bool { return c.Mode == "valkey" }
