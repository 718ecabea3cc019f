package node

import (
	"log/slog"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
)

// Config holds all settings of a node. Get one from DefaultConfig or FromEnv; the zero Config is not valid.
//
// The struct tags define the settings and generate their reference, docs/reference/settings.md:
//   - env is the environment variable, and doc describes it.
//   - envDefault is its default. default describes a default that is derived from other values at the start.
//   - unit, min, max and oneof restrict the value. A field of type AutoInt also accepts "auto".
//   - section starts a new section of the reference.
//   - secret:"true" hides the value in all output. secret:"url" hides only the credentials, parameter values and fragment of a URL.
type Config struct {
	Listen     string `section:"Node" env:"AQUIFER_LISTEN" default:":$PORT" unit:"host:port" doc:"Address on which the API listens."`
	Port       int    `env:"PORT" envDefault:"8080" min:"1" max:"65535" doc:"Port of the API when AQUIFER_LISTEN is not set."`
	NodeID     string `env:"AQUIFER_NODE_ID" default:"AQUIFER_CLUSTER_SELF_ID, else FLY_MACHINE_ID, else the host name" doc:"Name of this node. Targets receive it as X-Aqueduct-Node-Id, and job IDs contain a tag derived from it."`
	ConfigPath string `env:"CONFIG_PATH" unit:"path" doc:"YAML file with the limits of each target. See docs/operate/configuration.md."`

	BatchScheduling bool `env:"AQUIFER_BATCH_SCHEDULING" envDefault:"true" doc:"Runs the process under Linux's SCHED_BATCH policy. Jobs use less CPU time, but responses may take a few milliseconds longer when other programs keep all CPUs busy."`

	DBPath string `section:"Storage" env:"DB_PATH" envDefault:"aquifer.db" unit:"path" doc:"Directory of the Pebble store, or file of the SQLite store."`
	// StoreBackend is "pebble" or "sqlite".
	StoreBackend string `env:"AQUIFER_STORE_BACKEND" envDefault:"pebble" oneof:"pebble,sqlite" doc:"Kind of store to create. An existing file at DB_PATH is always opened with SQLite. See docs/internals/sqlite.md."`
	Pebble       PebbleConfig
	// DBMaxBytes is the store size above which new jobs are rejected. Auto derives it from the size of the volume.
	DBMaxBytes   AutoInt `env:"AQUIFER_DB_MAX_BYTES" envDefault:"auto" unit:"bytes" doc:"Store size above which new jobs are rejected. auto is 80% of the space available to the store; 0 turns the check off."`
	MaxSyncLagMS int     `env:"AQUIFER_MAX_SYNC_LAG_MS" envDefault:"1000" unit:"ms" min:"0" max:"3600000" doc:"New jobs are rejected while an accepted job has waited this long to be synced to disk. A higher value tolerates a slower disk, but a power cut can lose more. 0 turns the check off."`

	MaxBodyBytes int64 `section:"Intake" env:"AQUIFER_MAX_BODY_BYTES" envDefault:"1048576" unit:"bytes" min:"0" doc:"Largest request body that the API accepts; 0 means no limit."`
	// MemoryLimitMB is the memory use above which new jobs are rejected. Auto derives it from the available memory.
	MemoryLimitMB            AutoInt  `env:"AQUIFER_MEMORY_LIMIT_MB" envDefault:"auto" unit:"MB" doc:"Process memory above which new jobs are rejected. auto is 70% of the container's or the machine's memory; 0 turns the check off."`
	RetryAfterSeconds        int      `env:"AQUIFER_RETRY_AFTER_SECONDS" envDefault:"5" unit:"s" min:"1" max:"60" doc:"Retry-After of the first rejection under overload. It doubles with each consecutive rejection, up to 60 s."`
	AllowedURLDomains        []string `env:"AQUIFER_ALLOWED_URL_DOMAINS" unit:"hosts" doc:"Comma-separated hosts that are allowed in a job's url, including their subdomains. Empty allows all hosts."`
	AllowedWebhookDomains    []string `env:"AQUIFER_ALLOWED_WEBHOOK_DOMAINS" unit:"hosts" doc:"Comma-separated hosts that are allowed in a job's webhook_url, including their subdomains. Empty allows all hosts."`
	SharedIdempotencyEnabled bool     `env:"AQUIFER_SHARED_IDEMPOTENCY_ENABLED" envDefault:"false" doc:"Allows jobs with idempotency_scope shared, whose keys are common to all users."`
	IdempotencyStrict        bool     `env:"AQUIFER_IDEMPOTENCY_STRICT" envDefault:"false" doc:"Responds with 422 when a known idempotency key arrives with a different payload, instead of 200 with payload_mismatch."`

	Auth     AuthConfig
	Browsers BrowserConfig
	TLS      TLSConfig

	Pacing PacingConfig
	Proxy  ProxyConfig

	Breaker BreakerConfig
	Inbound InboundConfig

	AttemptTimeoutSeconds  int      `section:"Attempts" env:"AQUIFER_ATTEMPT_TIMEOUT_SECONDS" envDefault:"120" unit:"s" min:"0" max:"86400" doc:"Timeout of one attempt, unless the job or the YAML file sets one; 0 means no limit."`
	RetryMaxBackoffSeconds int      `env:"AQUIFER_RETRY_MAX_BACKOFF_SECONDS" envDefault:"300" unit:"s" min:"1" max:"86400" doc:"Longest backoff between attempts when the target sends no Retry-After."`
	RetryAfterMaxSeconds   int      `env:"AQUIFER_RETRY_AFTER_MAX_SECONDS" envDefault:"3600" unit:"s" min:"1" max:"86400" doc:"Longest Retry-After that the node honors. Longer values are capped."`
	MaxResponseBytes       int64    `env:"AQUIFER_RESPONSE_MAX_BYTES" envDefault:"16777216" unit:"bytes" min:"1" doc:"Largest response body that is kept for a webhook or an event. A longer body is truncated and marked as such. POST /proxy streams any size."`
	FollowRedirects        int      `env:"AQUIFER_FOLLOW_REDIRECTS" envDefault:"0" min:"0" max:"5" doc:"Number of redirects that an attempt follows. With 0, the redirect response is the job's result."`
	Egress                 string   `env:"AQUIFER_EGRESS" envDefault:"any" oneof:"any,public" doc:"Addresses that the node may connect to. public blocks private, loopback and shared (carrier-grade NAT) addresses. Link-local and cloud metadata addresses are blocked in both modes."`
	EgressAllow            []string `env:"AQUIFER_EGRESS_ALLOW" unit:"hosts or CIDRs" doc:"Comma-separated hosts, addresses or CIDRs that are exempt from all blocks of AQUIFER_EGRESS."`

	ResultMaxBytes      int64 `section:"Results and streams" env:"AQUIFER_RESULT_MAX_BYTES" envDefault:"65536" unit:"bytes" min:"0" doc:"How much of a response body is kept for GET /jobs/{id}; 0 keeps none."`
	QueuedTTLSeconds    int   `env:"AQUIFER_QUEUED_TTL_SECONDS" envDefault:"86400" unit:"s" min:"1" max:"31536000" doc:"How long a job may stay unfinished when it has no execute_before."`
	CompletedTTLSeconds int   `env:"AQUIFER_COMPLETED_TTL_SECONDS" envDefault:"1800" unit:"s" min:"1" max:"31536000" doc:"How long a completed job and its idempotency key are kept."`
	FailedTTLSeconds    int   `env:"AQUIFER_FAILED_TTL_SECONDS" envDefault:"7200" unit:"s" min:"1" max:"31536000" doc:"How long a failed job and its idempotency key are kept."`

	StreamDeliveryWaitMS int `env:"AQUIFER_STREAM_DELIVERY_WAIT_MS" envDefault:"2000" unit:"ms" min:"0" max:"60000" doc:"How long a finished job waits for an open event stream to receive its result before the webhook is queued."`
	StreamMaxSeconds     int `env:"AQUIFER_STREAM_MAX_SECONDS" envDefault:"3600" unit:"s" min:"1" max:"86400" doc:"How long an event stream stays open at most. The client then resumes with Last-Event-ID."`

	OutboundProxy OutboundProxyConfig

	Signing SigningConfig

	Cluster  ClusterConfig
	Regions  RegionsConfig
	Valkey   ValkeyConfig
	Drain    DrainConfig
	Remote   RemoteConfig
	Registry RegistryConfig

	WebSocket WebSocketConfig
	Adapters  AdaptersConfig

	Tracing TracingConfig

	ShutdownTimeoutSeconds int `section:"Shutdown" env:"AQUIFER_SHUTDOWN_TIMEOUT_SECONDS" envDefault:"30" unit:"s" min:"1" max:"3600" doc:"Time limit for the whole shutdown. Unfinished work stays on disk for the next start."`
	ShutdownQuiesceMS      int `env:"AQUIFER_SHUTDOWN_QUIESCE_MS" envDefault:"500" unit:"ms" min:"0" max:"60000" doc:"How long the API stays open at shutdown while rejecting new jobs, so that load balancers notice that the node is draining."`

	DebugAddr string `section:"Logging and profiling" env:"AQUIFER_DEBUG_ADDR" unit:"host:port" doc:"Address of the pprof server; off when empty. Never expose it publicly."`
	Log       string `env:"AQUIFER_LOG" envDefault:"auto" oneof:"auto,json,text" doc:"Log format. auto is text on a terminal and json otherwise."`
	LogLevel  string `env:"AQUIFER_LOG_LEVEL" envDefault:"info" oneof:"debug,info,warn,error" doc:"Lowest level that is logged."`

	// Targets holds the limits of each target, and Webhooks those of each webhook receiver. FromEnv reads both from the YAML file.
	Targets  Targets `env:"-"`
	Webhooks Targets `env:"-"`
	// Routes holds the named routes by name. FromEnv reads them from the YAML file. A route that is set in code gets the limits
	// in Targets, without the defaults that the file gives to the target of a route.
	Routes map[string]Route `env:"-"`
}

// PebbleConfig configures the built-in Pebble store.
type PebbleConfig struct {
	WALSyncIntervalMS int `env:"AQUIFER_PEBBLE_WAL_SYNC_INTERVAL_MS" envDefault:"5" unit:"ms" min:"0" max:"1000" doc:"How long group commit may delay an fsync under load, so that writes can share it. The delay never exceeds 2 ms, whatever the setting. A higher value means fewer syncs and slower responses."`
	FlushIntervalMS   int `env:"AQUIFER_PEBBLE_FLUSH_INTERVAL_MS" envDefault:"100" unit:"ms" min:"0" max:"60000" doc:"Time between background syncs, with either backend. A power cut can lose the writes of this interval; a process crash loses none. With 0, each new job is synced before it is acknowledged."`
	CacheMB           int `env:"AQUIFER_PEBBLE_CACHE_MB" envDefault:"64" unit:"MB" min:"1" max:"65536" doc:"Size of the store's cache, with either backend. It is capped at a quarter of AQUIFER_MEMORY_LIMIT_MB."`
}

// PacingConfig holds the rate-limit and fairness settings that apply to all targets.
type PacingConfig struct {
	AccountQueue          string `section:"Pacing and fairness" env:"AQUIFER_ACCOUNT_QUEUE" envDefault:"on" oneof:"on,off" doc:"on gives each tenant (user and API key) its own queue at each target. With off, tenants share one queue unless the target or the client requests isolation."`
	HintTTLSeconds        int    `env:"AQUIFER_HINT_TTL_SECONDS" envDefault:"30" unit:"s" min:"1" max:"86400" doc:"How long a limit from a target's response headers stays in effect after the target last sent it. A higher value protects the target longer, but also keeps an outdated limit longer."`
	IdleTimeoutSeconds    int    `env:"AQUIFER_IDLE_TIMEOUT_SECONDS" envDefault:"300" unit:"s" min:"1" max:"86400" doc:"How long a target must have had no work to count as idle. Slow start, if enabled, applies again to an idle target."`
	MaxPendingPerUpstream int    `env:"AQUIFER_MAX_PENDING_PER_UPSTREAM" envDefault:"10000" unit:"jobs" min:"0" doc:"Unfinished jobs per target above which new jobs are rejected. Tenants share the limit fairly, and tenants with short queues are admitted up to 125% of it. A target can set its own limit with X-Aqueduct-Max-Backlog. 0 turns the check off."`
	MaxPendingWebhooks    int    `env:"AQUIFER_MAX_PENDING_WEBHOOKS_PER_USER" envDefault:"1000" unit:"deliveries" min:"0" doc:"Undelivered webhooks per user above which a growing share of the user's new jobs is rejected. It applies only while other tenants have work on the node. 0 turns the check off."`
	TenantLabels          bool   `env:"AQUIFER_METRICS_TENANT_LABELS" envDefault:"false" doc:"Adds per-tenant metrics, for at most 1,000 tenants."`
}

// HintTTL returns how long a limit from a target's response headers stays in effect.
func (p PacingConfig) HintTTL() time.Duration { return seconds(p.HintTTLSeconds) }

// Idle returns how long a target must have had no work to count as idle.
func (p PacingConfig) Idle() time.Duration { return seconds(p.IdleTimeoutSeconds) }

// ProxyConfig configures the direct attempts of POST /proxy.
type ProxyConfig struct {
	DirectSeconds int `section:"Proxy" env:"AQUIFER_PROXY_DIRECT_ATTEMPT_TIMEOUT_SECONDS" envDefault:"3" unit:"s" min:"1" max:"600" doc:"How long POST /proxy waits for a connection and response headers before it streams the job's events instead. A higher value relays slower responses directly, but clients wait longer on a target that hangs."`
}

// DirectTimeout returns how long a direct attempt waits for response headers.
func (p ProxyConfig) DirectTimeout() time.Duration { return seconds(p.DirectSeconds) }

// BreakerConfig sets how long a target's circuit breaker stays open.
type BreakerConfig struct {
	RetryMultiplier int `section:"Breaker" env:"AQUIFER_PROXY_BREAKER_RETRY_MULTIPLIER" envDefault:"3" min:"1" max:"100" doc:"When the response to a direct attempt opens the circuit breaker, the breaker stays open for the response's Retry-After multiplied by this number."`
	CooldownSeconds int `env:"AQUIFER_PROXY_BREAKER_DEFAULT_COOLDOWN_SECONDS" envDefault:"5" unit:"s" min:"1" max:"3600" doc:"How long the circuit breaker stays open when the target has sent no Retry-After, for example because it is unreachable."`
}

// InboundConfig configures the submission rate that the node advertises to clients.
type InboundConfig struct {
	Enabled      bool `section:"Inbound pacing" env:"AQUIFER_INBOUND_RPS_ENABLED" envDefault:"false" doc:"Advertises in X-Aqueduct-Rps how many jobs per second each client may submit. The rate is not enforced."`
	BenchmarkRPS int  `env:"AQUIFER_INBOUND_BENCHMARK_RPS" envDefault:"400" unit:"jobs/s" min:"1" max:"1000000000" doc:"Submission rate that this machine is known to sustain. The advertised rate never exceeds ten times this value."`
	StartPercent int  `env:"AQUIFER_INBOUND_START_PERCENT" envDefault:"40" unit:"%" min:"1" max:"1000" doc:"Percentage of AQUIFER_INBOUND_BENCHMARK_RPS that is advertised at the start."`
}

// RegistryConfig configures the heartbeats that the node sends to a control plane.
type RegistryConfig struct {
	URL             string `section:"Registry" env:"AQUIFER_REGISTRY_URL" unit:"URL" secret:"url" doc:"URL of a control plane, such as Canalis, to which the node sends heartbeats; off when empty. See docs/operate/control-plane.md."`
	IntervalSeconds int    `env:"AQUIFER_REGISTRY_INTERVAL_SECONDS" envDefault:"15" unit:"s" min:"1" max:"3600" doc:"Longest time between two heartbeats. With a higher value, a dead node appears alive longer. Canalis drops a node after 45 s without a heartbeat."`
	ReservedFor     string `env:"AQUIFER_REGISTRY_RESERVED_FOR" doc:"User ID for which the control plane should reserve this node. The node itself accepts jobs of any user."`
	Role            string `env:"AQUIFER_REGISTRY_ROLE" unit:"http or ws" doc:"The only kind of traffic that the control plane should send to this node. Empty means both kinds."`
	Pools           string `env:"AQUIFER_REGISTRY_POOLS" unit:"names" doc:"Comma-separated pools of the control plane to which this node belongs."`
}

// Interval returns the longest time between two heartbeats.
func (r RegistryConfig) Interval() time.Duration { return seconds(r.IntervalSeconds) }

// ClusterConfig configures the node's membership in a cluster.
type ClusterConfig struct {
	Enabled         bool     `section:"Cluster" env:"AQUIFER_CLUSTER_ENABLED" envDefault:"false" doc:"Makes the node a member of a cluster. One member owns each tenant's jobs, and the other members forward that tenant's requests to it."`
	Provider        string   `env:"AQUIFER_CLUSTER_PROVIDER" envDefault:"static" oneof:"static,gossip,valkey" doc:"How members discover each other."`
	SelfID          string   `env:"AQUIFER_CLUSTER_SELF_ID" default:"AQUIFER_NODE_ID" doc:"This node's ID in the cluster: visible ASCII without commas or equals signs. The ID must stay with the node's disk, and two running nodes must never share one."`
	SelfAddr        string   `env:"AQUIFER_CLUSTER_SELF_ADDR" unit:"URL" doc:"Base URL at which the other nodes reach this one, such as http://10.0.0.1:8080 but never http://0.0.0.0:8080. Required in a cluster."`
	Members         []string `env:"AQUIFER_CLUSTER_MEMBERS" unit:"id=URL" doc:"static: comma-separated list of all nodes. It may include this node."`
	MaxActiveUsers  int      `env:"AQUIFER_CLUSTER_MAX_ACTIVE_USERS" envDefault:"100" unit:"tenants" min:"1" max:"1000000000" doc:"This node's weight when tenants are distributed among the members. It is not a limit."`
	PruneTTLSeconds int      `env:"AQUIFER_CLUSTER_PRUNE_TTL_SECONDS" envDefault:"30" unit:"s" min:"1" max:"3600" doc:"How long an unreachable node is skipped, unless it responds again earlier. A lower value finds a recovered node sooner; with a higher value, fewer requests wait for a node that is still down."`
	GossipBind      string   `env:"AQUIFER_CLUSTER_GOSSIP_BIND" envDefault:":7946" unit:"ip:port or :port" doc:"gossip: address on which this node listens for gossip, over UDP and TCP."`
	GossipAdvertise string   `env:"AQUIFER_CLUSTER_GOSSIP_ADVERTISE" default:"host of AQUIFER_CLUSTER_SELF_ADDR" unit:"host:port" doc:"gossip: address at which the other nodes reach this node's gossip port."`
	Join            []string `env:"AQUIFER_CLUSTER_JOIN" unit:"host:port" doc:"gossip: comma-separated seed nodes. A DNS name stands for all its addresses and is resolved again periodically."`
	GossipKey       []string `env:"AQUIFER_CLUSTER_GOSSIP_KEY" unit:"base64" secret:"true" doc:"gossip: comma-separated keys of 16, 24 or 32 bytes. The first key encrypts, and any key decrypts. Without a key, gossip is not encrypted."`
	ValkeyURL       string   `env:"AQUIFER_CLUSTER_VALKEY_URL" default:"AQUIFER_VALKEY_URL" unit:"URL" secret:"url" doc:"valkey: URL of the Valkey that all members share."`
	ValkeyPrefix    string   `env:"AQUIFER_CLUSTER_VALKEY_PREFIX" envDefault:"aqueduct:" doc:"valkey: prefix of the cluster's keys."`
	ValkeyTimeoutMS int      `env:"AQUIFER_CLUSTER_VALKEY_TIMEOUT_MS" envDefault:"50" unit:"ms" min:"1" max:"10000" doc:"valkey: timeout of each command. A lower value delays requests less when Valkey is failing; a higher value tolerates a slow Valkey."`
	HeartbeatSecs   int      `env:"AQUIFER_CLUSTER_HEARTBEAT_SECONDS" envDefault:"5" unit:"s" min:"1" max:"3600" doc:"valkey: time between two heartbeats."`
	InstanceTTLSecs int      `env:"AQUIFER_CLUSTER_INSTANCE_TTL_SECONDS" envDefault:"15" unit:"s" min:"1" max:"86400" doc:"valkey: how long a node counts as alive after its last heartbeat. It is raised to three heartbeat intervals if it is lower."`
	IdleSecs        int      `env:"AQUIFER_CLUSTER_ASSIGNMENT_IDLE_SECONDS" envDefault:"300" unit:"s" min:"1" max:"86400" doc:"valkey: how long a tenant stays assigned to its owner after its last request."`
	PeerSecret      []string `env:"AQUIFER_PEER_SECRET" unit:"secrets" secret:"true" doc:"Comma-separated secrets of at least 16 bytes that authenticate nodes to each other. The first secret signs, and a signature from any of them is accepted. Without a secret, any client that reaches a node can pose as another node."`
	Region          string   `env:"FLY_REGION" doc:"Region of this node."`
}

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

// ValkeyConfig configures the connection to Valkey.
type ValkeyConfig struct {
	URL     string `section:"Valkey" env:"AQUIFER_VALKEY_URL" unit:"URL" secret:"url" doc:"URL of Valkey: redis://, rediss://, valkey:// or valkeys://, with user, password, host, port and database. The parameter addr= adds further addresses, and master_set= selects Sentinel."`
	CAFile  string `env:"AQUIFER_VALKEY_CA_FILE" unit:"path" doc:"PEM file with the CA certificates to trust instead of the system's."`
	HashTag string `env:"AQUIFER_VALKEY_HASHTAG" doc:"Hash tag that keeps the cluster's keys in one slot of a Valkey Cluster. Leave it empty for any other Valkey."`
}

// RemoteConfig configures the shared idempotency store, which keeps the keys and results of several nodes in Valkey.
type RemoteConfig struct {
	IdempotencyEnabled bool   `section:"Shared idempotency store" env:"AQUIFER_REMOTE_IDEMPOTENCY_ENABLED" envDefault:"false" doc:"Deduplicates jobs across all nodes that share a Valkey. The node claims each idempotency key there before it stores the job."`
	TimeoutMS          int    `env:"AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS" envDefault:"25" unit:"ms" min:"1" max:"10000" doc:"How long a request waits for Valkey before the node checks only its own store. A lower value delays requests less when Valkey is failing; a higher value tolerates a slow Valkey."`
	IdempotencyPrefix  string `env:"AQUIFER_REMOTE_IDEMPOTENCY_PREFIX" envDefault:"aqueduct:idempotency:" doc:"Prefix of the idempotency keys in Valkey."`
	TTLSeconds         int    `env:"AQUIFER_REMOTE_IDEMPOTENCY_TTL_SECONDS" envDefault:"7200" unit:"s" min:"1" max:"31536000" doc:"How long Valkey keeps the key and the result of a finished job. An unfinished job keeps its key."`
	ResultEnabled      bool   `env:"AQUIFER_REMOTE_RESULT_ENABLED" envDefault:"false" doc:"Stores job results in Valkey, so that any node can serve them at GET /results."`
	ResultPrefix       string `env:"AQUIFER_REMOTE_RESULT_PREFIX" envDefault:"aqueduct:result:" doc:"Prefix of the result keys in Valkey."`
	ResultMaxBytes     int    `env:"AQUIFER_REMOTE_RESULT_MAX_BYTES" envDefault:"65536" unit:"bytes" min:"0" max:"16777216" doc:"How much of a response body GET /results returns and Valkey stores; 0 keeps none."`
}

// PruneTTL returns how long an unreachable node is skipped.
func (c ClusterConfig) PruneTTL() time.Duration { return seconds(c.PruneTTLSeconds) }

// WALSyncInterval returns the longest time that group commit may delay an fsync.
func (p PebbleConfig) WALSyncInterval() time.Duration { return milliseconds(p.WALSyncIntervalMS) }

// FlushInterval returns the time between background syncs. With 0, each new job is synced before it is acknowledged.
func (p PebbleConfig) FlushInterval() time.Duration { return milliseconds(p.FlushIntervalMS) }

// MaxSyncLag returns the sync lag above which new jobs are rejected. Zero turns the check off.
func (c *Config) MaxSyncLag() time.Duration { return milliseconds(c.MaxSyncLagMS) }

// RetryAfter returns the Retry-After of the first rejection under overload.
func (c *Config) RetryAfter() time.Duration { return seconds(c.RetryAfterSeconds) }

// AttemptTimeout returns the default timeout of one attempt. Zero means no limit.
func (c *Config) AttemptTimeout() time.Duration { return seconds(c.AttemptTimeoutSeconds) }

// RetryMaxBackoff returns the longest backoff between attempts when the target sends no Retry-After.
func (c *Config) RetryMaxBackoff() time.Duration { return seconds(c.RetryMaxBackoffSeconds) }

// RetryAfterMax returns the longest Retry-After that the node honors.
func (c *Config) RetryAfterMax() time.Duration { return seconds(c.RetryAfterMaxSeconds) }

// QueuedTTL returns how long a job without execute_before may stay unfinished.
func (c *Config) QueuedTTL() time.Duration { return seconds(c.QueuedTTLSeconds) }

// CompletedTTL returns how long a completed job is kept.
func (c *Config) CompletedTTL() time.Duration { return seconds(c.CompletedTTLSeconds) }

// FailedTTL returns how long a failed job is kept.
func (c *Config) FailedTTL() time.Duration { return seconds(c.FailedTTLSeconds) }

// StreamDeliveryWait returns how long a finished job waits for an event stream to receive its result.
func (c *Config) StreamDeliveryWait() time.Duration { return milliseconds(c.StreamDeliveryWaitMS) }

// StreamMax returns how long an event stream stays open at most.
func (c *Config) StreamMax() time.Duration { return seconds(c.StreamMaxSeconds) }

// ShutdownTimeout returns the time limit for the whole shutdown.
func (c *Config) ShutdownTimeout() time.Duration { return seconds(c.ShutdownTimeoutSeconds) }

// ShutdownQuiesce returns how long the API stays open at shutdown while rejecting new jobs.
func (c *Config) ShutdownQuiesce() time.Duration { return milliseconds(c.ShutdownQuiesceMS) }

// Level returns LogLevel as a slog.Level.
func (c *Config) Level() slog.Level {
	switch c.LogLevel {
	case "debug":
		return slog.LevelDebug
	case "warn":
		return slog.LevelWarn
	case "error":
		return slog.LevelError
	default:
		return slog.LevelInfo
	}
}

// cooldown returns the circuit breaker's timing. A target's Retry-After has the same cap as it has for retries.
func (c *Config) cooldown() pace.Cooldown {
	return pace.Cooldown{
		Default: seconds(c.Breaker.CooldownSeconds), Multiplier: c.Breaker.RetryMultiplier, RetryAfterMax: c.RetryAfterMax(),
	}
}

// jobRules returns the rules against which new jobs are validated.
func (c *Config) jobRules() job.Rules {
	return job.Rules{URLDomains: c.AllowedURLDomains, WebhookDomains: c.AllowedWebhookDomains, SharedScope: c.SharedIdempotencyEnabled}
}

func milliseconds(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func seconds(n int) time.Duration { return time.Duration(n) * time.Second }
