package node

import (
	"log/slog"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Config holds all settings of a node. Get one from DefaultConfig or FromEnv; the zero Config is not valid.
//
// The struct tags define the settings and generate their reference, docs/reference/settings.md:
//   - env is the environment variable, and doc describes it.
//   - envDefault is its default. default describes a default that is derived from other values at the start.
//   - unit, min, max and oneof restrict the value. A field of type AutoInt also accepts "auto".
//   - auto:"true" marks a number whose default is "auto". The field then has envDefault, which the node adapts.
//   - section starts a new section of the reference.
//   - hidden:"true" omits from the reference a setting that has no effect, or that no two users would set differently. The node still
//     reads it, and docs/reference/migrate.md lists it.
//   - provider names the membership providers that use a cluster setting, unless all do.
//   - secret:"true" hides the value in all output. secret:"url" hides only the credentials, parameter values and fragment of a URL.
//     FromEnv also reads either kind from the file that NAME_FILE names.
type Config struct {
	Listen     string `section:"Node" env:"AQUIFER_LISTEN" default:":$PORT" unit:"host:port" doc:"Address on which the API listens."`
	Port       int    `env:"PORT" envDefault:"8080" min:"1" max:"65535" doc:"Port of the API when AQUIFER_LISTEN is not set."`
	NodeID     string `env:"AQUIFER_NODE_ID" default:"AQUIFER_CLUSTER_SELF_ID, else FLY_MACHINE_ID, else the host name" doc:"Name of this node. Targets receive it as X-Aqueduct-Node-Id, and job IDs contain a tag derived from it."`
	ConfigPath string `env:"CONFIG_PATH" unit:"path" doc:"YAML file with the limits of each target, and the routes. See docs/operate/node.md#the-yaml-file."`

	BatchScheduling bool `env:"AQUIFER_BATCH_SCHEDULING" envDefault:"true" doc:"Runs the process under Linux's SCHED_BATCH policy. Jobs use less CPU time, but responses may take a few milliseconds longer when other programs keep all CPUs busy."`

	DBPath string `section:"Storage" env:"DB_PATH" envDefault:"aquifer.db" unit:"path" doc:"Directory of the Pebble store, or file of the SQLite store."`
	// StoreBackend is "pebble" or "sqlite".
	StoreBackend string `env:"AQUIFER_STORE_BACKEND" envDefault:"pebble" oneof:"pebble,sqlite" doc:"Kind of store to create. An existing file at DB_PATH is always opened with SQLite. A cluster can mix both. SQLite uses one CPU core, locks its file while the node runs, and shrinks only by VACUUM. To change a member's kind, stop it so that it hands off its jobs, and start it with a new DB_PATH. See docs/operate/node.md."`
	Pebble       PebbleConfig
	// DBMaxBytes is the store size above which new jobs are rejected. Auto derives it from the size of the volume.
	DBMaxBytes   AutoInt `env:"AQUIFER_DB_MAX_BYTES" envDefault:"auto" unit:"bytes" doc:"Store size above which new jobs are rejected. auto is 80% of the space available to the store; 0 turns the check off."`
	MaxSyncLagMS int     `env:"AQUIFER_MAX_SYNC_LAG_MS" envDefault:"1000" unit:"ms" min:"0" max:"3600000" doc:"New jobs are rejected while an accepted job has waited this long to be synced to disk. A higher value tolerates a slower disk, but a power cut can lose more. 0 turns the check off."`

	MaxBodyBytes int64 `section:"Intake" env:"AQUIFER_MAX_BODY_BYTES" envDefault:"1048576" unit:"bytes" min:"0" doc:"Largest request body that the API accepts; 0 means no limit."`
	// MemoryLimitMB is the memory use above which new jobs are rejected. Auto derives it from the available memory.
	MemoryLimitMB            AutoInt  `env:"AQUIFER_MEMORY_LIMIT_MB" envDefault:"auto" unit:"MB" doc:"Process memory above which new jobs are rejected. auto is 70% of the container's or the machine's memory; 0 turns the check off."`
	RetryAfterSeconds        int      `env:"AQUIFER_RETRY_AFTER_SECONDS" envDefault:"5" unit:"s" min:"1" max:"60" doc:"Retry-After of the first rejection under overload. It doubles with each consecutive rejection, up to 60 s. It is also the least Retry-After of a call that a stopping lone node rejects, so raise it if restarts will take longer than they have so far."`
	AllowedURLDomains        []string `env:"AQUIFER_ALLOWED_URL_DOMAINS" unit:"hosts" doc:"Comma-separated hosts that are allowed in a job's url, including their subdomains. Empty allows all hosts. It also covers the backends of WebSockets and routes, but not members that register with a pool."`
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
	MaxResponseBytes       int64    `env:"AQUIFER_RESPONSE_MAX_BYTES" envDefault:"16777216" unit:"bytes" min:"1" doc:"Largest response body that is kept for a result, a webhook or an event. A longer body is truncated and marked as such. POST /proxy streams any size."`
	FollowRedirects        int      `env:"AQUIFER_FOLLOW_REDIRECTS" envDefault:"0" min:"0" max:"5" doc:"Number of redirects that an attempt follows. With 0, the redirect response is the job's result."`
	Egress                 string   `env:"AQUIFER_EGRESS" envDefault:"auto" oneof:"auto,any,public" doc:"Addresses that the node may connect to. public blocks private, loopback and shared (carrier-grade NAT) addresses. auto is public for user tokens, and any for all else. Link-local and cloud metadata addresses are always blocked. The setting covers jobs, routes, pool members, WebSocket backends, webhooks, redirects and a control plane. With auto, a user token still reaches routes, pools and AQUIFER_WS_DEFAULT_UPSTREAM."`
	EgressAllow            []string `env:"AQUIFER_EGRESS_ALLOW" unit:"hosts or CIDRs" doc:"Comma-separated hosts, addresses or CIDRs that are exempt from all blocks of AQUIFER_EGRESS."`

	ResultMaxBytes      int64 `section:"Results and streams" env:"AQUIFER_RESULT_MAX_BYTES" envDefault:"16777216" auto:"true" unit:"bytes" min:"0" doc:"How much of a response body a job keeps; 0 keeps none. auto follows AQUIFER_RESPONSE_MAX_BYTES, but a relayed response keeps 64 KiB unless its route's call has an Idempotency-Key or its client has left POST /proxy."`
	QueuedTTLSeconds    int   `env:"AQUIFER_QUEUED_TTL_SECONDS" envDefault:"86400" unit:"s" min:"1" max:"31536000" doc:"How long a job may stay unfinished when it has no execute_before."`
	CompletedTTLSeconds int   `env:"AQUIFER_COMPLETED_TTL_SECONDS" envDefault:"1800" auto:"true" unit:"s" min:"1" max:"31536000" doc:"How long a completed job and its idempotency key are kept. With auto, they stay longer while there is room. A change applies to the jobs that end after it, but while the store is full, a number also deletes older jobs. See docs/guides/results.md#how-long-jobs-are-kept."`
	FailedTTLSeconds    int   `env:"AQUIFER_FAILED_TTL_SECONDS" envDefault:"7200" auto:"true" unit:"s" min:"1" max:"31536000" doc:"How long a failed job and its idempotency key are kept, and any job after its webhook has failed or was rejected. auto and a change work as with AQUIFER_COMPLETED_TTL_SECONDS."`
	UsageDays           int   `env:"AQUIFER_USAGE_DAYS" envDefault:"400" min:"1" max:"400" doc:"For how many days usage is kept, including today. A lower value deletes the earlier days."`

	SpoolMaxBytes         int64 `env:"AQUIFER_SPOOL_MAX_BYTES" envDefault:"4294967296" unit:"bytes" min:"0" doc:"Disk space for responses that can be resumed; 0 keeps none. They also take at most a quarter of the free space. The oldest go first."`
	SpoolResponseMaxBytes int64 `env:"AQUIFER_SPOOL_RESPONSE_MAX_BYTES" envDefault:"268435456" unit:"bytes" min:"0" doc:"The largest response that can be resumed."`
	SpoolTTLSeconds       int   `env:"AQUIFER_SPOOL_TTL_SECONDS" envDefault:"1800" unit:"s" min:"0" max:"31536000" doc:"How long a response that exceeds 64 KiB, or AQUIFER_RESULT_MAX_BYTES if set, can be resumed after its end."`

	StreamDeliveryWaitMS int `env:"AQUIFER_STREAM_DELIVERY_WAIT_MS" hidden:"true" envDefault:"2000" unit:"ms" min:"0" max:"60000" doc:"How long a finished job waits for an open event stream to receive its result before the webhook is queued."`
	StreamMaxSeconds     int `env:"AQUIFER_STREAM_MAX_SECONDS" hidden:"true" envDefault:"3600" unit:"s" min:"1" max:"86400" doc:"How long an event stream stays open at most. The client then resumes with Last-Event-ID."`

	OutboundProxy OutboundProxyConfig

	Signing SigningConfig

	Cluster  ClusterConfig
	Regions  RegionsConfig
	Valkey   ValkeyConfig
	Drain    DrainConfig
	Remote   RemoteConfig
	Registry RegistryConfig

	Replication ReplicationConfig

	WebSocket WebSocketConfig
	Adapters  AdaptersConfig

	Tracing TracingConfig

	ShutdownTimeoutSeconds int  `section:"Shutdown" env:"AQUIFER_SHUTDOWN_TIMEOUT_SECONDS" envDefault:"30" auto:"true" unit:"s" min:"1" max:"3600" doc:"Time limit for the whole shutdown. Unfinished work stays on disk for the next start. With auto, a cluster node with a running peer gives the calls of routes longer to finish. See docs/operate/upgrade.md#shutdown."`
	ShutdownQuiesceMS      int  `env:"AQUIFER_SHUTDOWN_QUIESCE_MS" envDefault:"500" unit:"ms" min:"0" max:"60000" doc:"How long the API stays open at shutdown while rejecting new jobs, so that load balancers notice that the node is draining. Raise it for a slow load balancer. The node waits at most half of the shutdown timeout."`
	ShutdownKeepBacklog    bool `env:"AQUIFER_SHUTDOWN_KEEP_BACKLOG" envDefault:"false" doc:"Makes a node without a peer stop once its attempts in flight have ended, and leave its backlog to the next start. Set it if the disk outlives the process."`

	DebugAddr string `section:"Logging and profiling" env:"AQUIFER_DEBUG_ADDR" unit:"host:port" doc:"Address of the pprof server, which has no TLS; off when empty. Other machines need an admin token, or a trusted network if the node has no tokens."`
	Log       string `env:"AQUIFER_LOG" envDefault:"auto" oneof:"auto,json,text" doc:"Log format. auto is text on a terminal and json otherwise."`
	LogLevel  string `env:"AQUIFER_LOG_LEVEL" envDefault:"info" oneof:"debug,info,warn,error" doc:"Lowest level that is logged."`
	AccessLog bool   `env:"AQUIFER_ACCESS_LOG" envDefault:"false" doc:"Logs a line for each request to a route, with its path, client, status and times. The line appears at any AQUIFER_LOG_LEVEL. It also has kind, request_bytes and response_bytes, and owner if the node has forwarded the request. A WebSocket is logged when it closes, and the node's own API is not logged. See docs/operate/monitoring.md."`
	LogCalls  bool   `env:"AQUIFER_LOG_CALLS" envDefault:"false" doc:"Logs a line for each call of a route, with its user, model, backend, wait and tokens."`

	// Targets holds the limits of each target, and Webhooks those of each webhook receiver. FromEnv reads both from the YAML file.
	Targets  Targets `env:"-"`
	Webhooks Targets `env:"-"`
	// Routes holds the named routes by name. FromEnv reads them from the YAML file. A route that is set in code gets the limits
	// in Targets, without the defaults that the file gives to the target of a route.
	Routes map[string]Route `env:"-"`
	// environment is the one that FromEnv was given with CONFIG_PATH. A reload takes API keys from it, or else from that of the process.
	environment *settings.Environment `env:"-"`
	// shutdownTimeoutSet distinguishes a variable with the default value from one that is unset.
	shutdownTimeoutSet bool `env:"-"`
	// socketLimitSet does the same for WebSocket.MaxClientConnections.
	socketLimitSet bool `env:"-"`
	// holdSet and holdLimitSet do the same for WebSocket.HoldSeconds and WebSocket.HoldMaxSessions.
	holdSet, holdLimitSet bool `env:"-"`
	// membershipTimeoutSet and claimTimeoutSet do the same for Cluster.ValkeyTimeoutMS and Remote.TimeoutMS.
	membershipTimeoutSet, claimTimeoutSet bool `env:"-"`
	// completedTTLSet and failedTTLSet do the same for CompletedTTLSeconds and FailedTTLSeconds.
	completedTTLSet, failedTTLSet bool `env:"-"`
	// resultMaxSet and remoteResultMaxSet do so for the two ResultMaxBytes.
	resultMaxSet, remoteResultMaxSet bool `env:"-"`
	// storeRetrySet does the same for WebSocket.StoreRetrySeconds.
	storeRetrySet bool `env:"-"`
	// streamTTLSet, streamEventsSet and streamBytesSet do the same for the three limits of a transcript.
	streamTTLSet, streamEventsSet, streamBytesSet bool `env:"-"`
	// connectRateSet does the same for WebSocket.ConnectRPS.
	connectRateSet bool `env:"-"`
	// sslCertFile and sslCertDir are SSL_CERT_FILE and SSL_CERT_DIR, which Go defines.
	sslCertFile, sslCertDir string `env:"-"`
}

// AutoInt is a setting that is either a non-negative integer or Auto.
type AutoInt int64

// Auto makes the node derive the value of an AutoInt setting from its machine.
const Auto AutoInt = -1

// String returns the number, or "auto".
func (n AutoInt) String() string {
	if n == Auto {
		return "auto"
	}
	return strconv.FormatInt(int64(n), 10)
}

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

// ShutdownTimeout returns the time limit for the whole shutdown. If it was left at its default, the calls of routes may exceed it in a
// cluster; see docs/operate/upgrade.md.
func (c *Config) ShutdownTimeout() time.Duration { return seconds(c.ShutdownTimeoutSeconds) }

// hasShutdownTimeout reports whether the environment or the program has set ShutdownTimeoutSeconds.
func (c *Config) hasShutdownTimeout() bool {
	const defaultSeconds = 30
	return c.shutdownTimeoutSet || c.ShutdownTimeoutSeconds != defaultSeconds
}

// hasSocketLimit reports whether the environment or the program has set WebSocket.MaxClientConnections.
func (c *Config) hasSocketLimit() bool {
	const defaultLimit = 1000
	return c.socketLimitSet || c.WebSocket.MaxClientConnections != defaultLimit
}

// connectRate returns WebSocket.ConnectRPS if the environment or the program has set it, and otherwise 0.
func (c *Config) connectRate() float64 {
	const defaultRate = 20
	if !c.connectRateSet && c.WebSocket.ConnectRPS == defaultRate {
		return 0
	}
	return c.WebSocket.ConnectRPS
}

// hasMembershipTimeout reports whether the environment or the program has set Cluster.ValkeyTimeoutMS.
func (c *Config) hasMembershipTimeout() bool {
	const defaultMS = 50
	return c.membershipTimeoutSet || c.Cluster.ValkeyTimeoutMS != defaultMS
}

// hasClaimTimeout reports whether the environment or the program has set Remote.TimeoutMS.
func (c *Config) hasClaimTimeout() bool {
	const defaultMS = 25
	return c.claimTimeoutSet || c.Remote.TimeoutMS != defaultMS
}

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
	return job.Rules{
		URLDomains: c.AllowedURLDomains, WebhookDomains: c.AllowedWebhookDomains, SharedScope: c.SharedIdempotencyEnabled,
		BriefRetries: c.Drain.Enabled, // the next tenant waits for the node
	}
}

// PebbleConfig configures the built-in Pebble store.
type PebbleConfig struct {
	WALSyncIntervalMS int `env:"AQUIFER_PEBBLE_WAL_SYNC_INTERVAL_MS" hidden:"true" envDefault:"5" unit:"ms" min:"0" max:"1000" doc:"How long group commit may delay an fsync under load, so that writes can share it. Values above 2 act as 2. A higher value means fewer syncs and slower responses."`
	FlushIntervalMS   int `env:"AQUIFER_PEBBLE_FLUSH_INTERVAL_MS" envDefault:"0" unit:"ms" min:"0" max:"60000" doc:"With 0, each new job is synced to disk before it is acknowledged, with either backend. Another value is the time between background syncs, and a power cut can lose the jobs of that interval."`
	CacheMB           int `env:"AQUIFER_PEBBLE_CACHE_MB" envDefault:"24" unit:"MB" min:"1" max:"65536" doc:"Size of the store's cache, with either backend. It is capped at a quarter of AQUIFER_MEMORY_LIMIT_MB."`
}

// WALSyncInterval returns the longest time that group commit may delay an fsync.
func (p PebbleConfig) WALSyncInterval() time.Duration { return milliseconds(p.WALSyncIntervalMS) }

// FlushInterval returns the time between background syncs. With 0, each new job is synced before it is acknowledged.
func (p PebbleConfig) FlushInterval() time.Duration { return milliseconds(p.FlushIntervalMS) }

// PacingConfig holds the rate-limit and fairness settings that apply to all targets.
type PacingConfig struct {
	AccountQueue          string `section:"Pacing and fairness" env:"AQUIFER_ACCOUNT_QUEUE" envDefault:"on" oneof:"on,off" doc:"on gives each tenant (user and API key) its own queue at each target. With off, tenants share one queue unless the target or the client requests isolation. One tenant's 429 then slows all of them, weights have no effect, and a high priority passes other tenants' jobs too. Jobs for a route's host also get the route's default limits."`
	HintTTLSeconds        int    `env:"AQUIFER_HINT_TTL_SECONDS" envDefault:"30" unit:"s" min:"1" max:"86400" doc:"How long a limit from a target's response headers stays in effect after the target last sent it. A higher value protects the target longer, but also keeps an outdated limit longer."`
	IdleTimeoutSeconds    int    `env:"AQUIFER_IDLE_TIMEOUT_SECONDS" envDefault:"300" unit:"s" min:"1" max:"86400" doc:"How long a target must have had no work to count as idle. Slow start, if enabled, applies again to an idle target."`
	MaxPendingPerUpstream int    `env:"AQUIFER_MAX_PENDING_PER_UPSTREAM" envDefault:"10000" unit:"jobs" min:"0" doc:"Unfinished jobs per target above which new jobs are rejected. Tenants share the limit fairly, and tenants with short queues are admitted up to 125% of it. A target can set its own limit with X-Aqueduct-Max-Backlog. 0 turns the check off."`
	MaxPendingWebhooks    int    `env:"AQUIFER_MAX_PENDING_WEBHOOKS_PER_USER" envDefault:"1000" unit:"deliveries" min:"0" doc:"Undelivered webhooks per user above which a growing share of the user's new jobs with a webhook is rejected. It applies only while other tenants have work on the node. 0 turns the check off. Webhooks for a receiver that is down count only against new jobs for such a receiver. Once they take a quarter of the store, the users who have most of them get 429 for such jobs."`
	TenantLabels          bool   `env:"AQUIFER_METRICS_TENANT_LABELS" envDefault:"false" doc:"Adds per-tenant metrics, for at most 1,000 tenants."`
}

// HintTTL returns how long a limit from a target's response headers stays in effect.
func (p PacingConfig) HintTTL() time.Duration { return seconds(p.HintTTLSeconds) }

// Idle returns how long a target must have had no work to count as idle.
func (p PacingConfig) Idle() time.Duration { return seconds(p.IdleTimeoutSeconds) }

// ProxyConfig configures the direct attempts of POST /proxy.
type ProxyConfig struct {
	DirectSeconds int `section:"Proxy" env:"AQUIFER_PROXY_DIRECT_ATTEMPT_TIMEOUT_SECONDS" envDefault:"3" unit:"s" min:"1" max:"600" doc:"How long POST /proxy waits for a connection and response headers before it streams the job's events instead. A higher value relays slower responses directly, but clients wait longer on a target that hangs. Give all regions the same value."`
}

// DirectTimeout returns how long a direct attempt waits for response headers.
func (p ProxyConfig) DirectTimeout() time.Duration { return seconds(p.DirectSeconds) }

// BreakerConfig sets how long a target's circuit breaker stays open.
type BreakerConfig struct {
	RetryMultiplier int `section:"Breaker" env:"AQUIFER_PROXY_BREAKER_RETRY_MULTIPLIER" hidden:"true" envDefault:"3" min:"1" max:"100" doc:"When the response to a direct attempt opens the circuit breaker, the breaker stays open for the response's Retry-After multiplied by this number."`
	CooldownSeconds int `env:"AQUIFER_PROXY_BREAKER_DEFAULT_COOLDOWN_SECONDS" hidden:"true" envDefault:"5" unit:"s" min:"1" max:"3600" doc:"How long the circuit breaker stays open when the target has sent no Retry-After, for example because it is unreachable."`
}

// InboundConfig configures the submission rate that the node advertises to clients.
type InboundConfig struct {
	Enabled      bool `section:"Inbound pacing" env:"AQUIFER_INBOUND_RPS_ENABLED" envDefault:"false" doc:"Advertises in X-Aqueduct-Rps how many jobs per second each client may submit. The rate is not enforced. It is the same for all clients, and falls when the store gets slow, or when the backlog would reach a limit within five minutes."`
	BenchmarkRPS int  `env:"AQUIFER_INBOUND_BENCHMARK_RPS" envDefault:"400" unit:"jobs/s" min:"1" max:"1000000000" doc:"Submission rate that this machine is known to sustain. The advertised rate never exceeds ten times this value."`
	StartPercent int  `env:"AQUIFER_INBOUND_START_PERCENT" hidden:"true" envDefault:"40" unit:"%" min:"1" max:"1000" doc:"Percentage of AQUIFER_INBOUND_BENCHMARK_RPS that is advertised at the start."`
}

func milliseconds(n int) time.Duration { return time.Duration(n) * time.Millisecond }

func seconds(n int) time.Duration { return time.Duration(n) * time.Second }
