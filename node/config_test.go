package node

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

func mustConfig(t testing.TB, environ ...string) Config {
	t.Helper()
	c, warnings, err := FromEnv(environ, "host-1")
	if err != nil {
		t.Fatal(err)
	}
	if len(warnings) > 0 {
		t.Fatalf("warnings: %v", warnings)
	}
	return c
}

func writeFile(t testing.TB, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func problemsOf(t *testing.T, environ ...string) []Problem {
	t.Helper()
	c, _, err := FromEnv(environ, "host-1")
	var bad *ConfigError
	if !errors.As(err, &bad) {
		t.Fatalf("got error %v, want a *ConfigError", err)
	}
	if !reflect.DeepEqual(c, Config{}) {
		t.Error("a refused configuration was returned")
	}
	return bad.Problems
}

// checkRejected checks that only the last variable is rejected, with the given message.
func checkRejected(t *testing.T, says string, environ ...string) {
	t.Helper()
	name, _, _ := strings.Cut(environ[len(environ)-1], "=")
	if got, want := problemsOf(t, environ...), problemText(name, says); len(got) != 1 || got[0].String() != want {
		t.Errorf("%q: got %q, want %q", environ, got, want)
	}
}

// problemText returns the expected text of a Problem for a setting and a message.
func problemText(name, says string) string {
	if strings.HasPrefix(says, "must ") {
		return name + " " + says
	}
	return name + ": " + says
}

func TestDefaults(t *testing.T) {
	c := mustConfig(t)
	pace := Target{RPS: 2, MaxConcurrent: 1, Timeout: 2 * time.Minute}
	want := Config{
		Listen: ":8080", Port: 8080, NodeID: "host-1", BatchScheduling: true, DBPath: "aquifer.db", StoreBackend: "pebble",
		Pebble:     PebbleConfig{WALSyncIntervalMS: 5, FlushIntervalMS: 0, CacheMB: 24},
		DBMaxBytes: Auto, MaxSyncLagMS: 1000, MaxBodyBytes: 1 << 20, MemoryLimitMB: Auto, RetryAfterSeconds: 5,
		Pacing: PacingConfig{
			AccountQueue: "on", HintTTLSeconds: 30, IdleTimeoutSeconds: 300, MaxPendingPerUpstream: 10_000, MaxPendingWebhooks: 1000,
		},
		Proxy:   ProxyConfig{DirectSeconds: 3},
		Breaker: BreakerConfig{RetryMultiplier: 3, CooldownSeconds: 5},
		Inbound: InboundConfig{BenchmarkRPS: 400, StartPercent: 40},
		Drain:   DrainConfig{Sink: "webhook", TimerSeconds: 45, BatchSeconds: 60, BatchMaxEvents: 1000},
		Cluster: ClusterConfig{
			Provider: "static", SelfID: "host-1", MaxActiveUsers: 100, PruneTTLSeconds: 30, GossipBind: ":7946",
			ValkeyPrefix: "aqueduct:", ValkeyTimeoutMS: 50, HeartbeatSecs: 5, InstanceTTLSecs: 15, IdleSecs: 300,
		},
		Regions: RegionsConfig{PollSeconds: 30, MaxHops: 3, GateCooldownSeconds: 500, RetryAfterSeconds: 900},
		Remote: RemoteConfig{
			TimeoutMS: 25, IdempotencyPrefix: "aqueduct:idempotency:", TTLSeconds: 7200, ResultPrefix: "aqueduct:result:", ResultMaxBytes: 65536,
		},
		WebSocket: WebSocketConfig{
			Enabled: true, Store: "auto", StoreRetrySeconds: 5, StreamPrefix: "aqueduct:ws:", StreamMaxEvents: 10000, StreamTTLSeconds: 86400,
			StreamMaxBytes: 64 << 20,
			ReadBatch:      100, ReadBlockMS: 1000, ReaderShards: 8, MaxMessageBytes: 1 << 20, HandshakeTimeoutSeconds: 10, PingIntervalSeconds: 20,
			ReconnectMaxSeconds: 30, DrainGraceSeconds: 5, MaxClientConnections: 1000, MaxUpstreamConnections: 10000, MaxWaitingConnections: 10000,
			ConnectRPS: 20, SlowStartRPS: 1,
			DefaultUpstreamProtocol: "aqueduct.v1", HoldSeconds: 60, HoldMaxSessions: 1000, HoldMaxBytes: 8 << 20,
		},
		AttemptTimeoutSeconds: 120, RetryMaxBackoffSeconds: 300, RetryAfterMaxSeconds: 3600,
		MaxResponseBytes: 16 << 20, Egress: "auto",
		ResultMaxBytes: 16 << 20, QueuedTTLSeconds: 86400, CompletedTTLSeconds: 1800, FailedTTLSeconds: 7200, UsageDays: 400,
		SpoolMaxBytes: 4 << 30, SpoolResponseMaxBytes: 256 << 20, SpoolTTLSeconds: 1800,
		StreamDeliveryWaitMS: 2000, StreamMaxSeconds: 3600,
		Registry: RegistryConfig{IntervalSeconds: 15},
		Tracing: TracingConfig{
			Protocol: "http/protobuf", TimeoutMS: 10000, Sampler: "parentbased_always_on", SamplerArg: "1", DelayMS: 1000, QueueSize: 8192, Exporter: "otlp",
		},
		Replication: ReplicationConfig{Mode: "auto", Group: "default", TakeoverSeconds: 60},

		ShutdownTimeoutSeconds: 30, ShutdownQuiesceMS: 500, Log: "auto", LogLevel: "info", Adapters: AdaptersConfig{Name: "http"},
		Targets:  Targets{Default: pace, Hosts: map[string]Target{}},
		Webhooks: Targets{Default: pace, Hosts: map[string]Target{}},
	}
	if !reflect.DeepEqual(c, want) {
		t.Errorf("got  %+v\nwant %+v", c, want)
	}
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
	if got := c.Pebble.WALSyncInterval() + c.QueuedTTL(); got != 24*time.Hour+5*time.Millisecond {
		t.Errorf("durations have the wrong unit: %v", got)
	}
}

func TestNames(t *testing.T) {
	for _, tt := range []struct {
		environ      []string
		listen, node string
	}{
		{nil, ":8080", "host-1"},
		{[]string{"PORT=9"}, ":9", "host-1"},
		{[]string{"PORT=9", "AQUIFER_LISTEN=127.0.0.1:0"}, "127.0.0.1:0", "host-1"},
		{[]string{"PORT=", "AQUIFER_LISTEN=", "FLY_MACHINE_ID="}, ":8080", "host-1"},
		{[]string{"FLY_MACHINE_ID=e28"}, ":8080", "e28"},
		{[]string{"FLY_MACHINE_ID=e28", "AQUIFER_NODE_ID=n.1"}, ":8080", "n.1"},
	} {
		if c := mustConfig(t, tt.environ...); c.Listen != tt.listen || c.NodeID != tt.node {
			t.Errorf("%v: listens on %q as %q", tt.environ, c.Listen, c.NodeID)
		}
	}
}

func TestLists(t *testing.T) {
	c := mustConfig(t, "AQUIFER_ALLOWED_URL_DOMAINS= API.example , ,b.example,::1", "AQUIFER_EGRESS_ALLOW=10.0.0.0/8,fd00::/8,db.internal,::1")
	if got := strings.Join(c.AllowedURLDomains, "|"); got != "api.example|b.example|::1" {
		t.Errorf("domains are %q", got)
	}
	if got := strings.Join(c.EgressAllow, "|"); got != "10.0.0.0/8|fd00::/8|db.internal|::1" {
		t.Errorf("exempt is %q", got)
	}
}

// Hosts are lower-cased. Keys, secrets and IDs keep their case.
func TestListsKeepTheirCase(t *testing.T) {
	c, _, err := FromEnv([]string{
		"AQUIFER_ALLOWED_URL_DOMAINS=API.example.com, B.test", "AQUIFER_ALLOWED_WEBHOOK_DOMAINS=APP.example.com", "AQUIFER_EGRESS_ALLOW=Inner.test",
		"AQUIFER_CLUSTER_MEMBERS=Node-A=http://a.test,Node-B=http://b.test", "AQUIFER_CLUSTER_GOSSIP_KEY=QUJDREVGR0hJSktMTU5PUA==",
		"AQUIFER_PEER_SECRET=Aa0123456789bcdef,Bb0123456789bcdef",
	}, "host")
	if err != nil {
		t.Fatal(err)
	}
	for _, list := range []struct{ got, want []string }{
		{c.AllowedURLDomains, []string{"api.example.com", "b.test"}},
		{c.AllowedWebhookDomains, []string{"app.example.com"}},
		{c.EgressAllow, []string{"inner.test"}},
		{c.Cluster.Members, []string{"Node-A=http://a.test", "Node-B=http://b.test"}},
		{c.Cluster.GossipKey, []string{"QUJDREVGR0hJSktMTU5PUA=="}},
		{c.Cluster.PeerSecret, []string{"Aa0123456789bcdef", "Bb0123456789bcdef"}},
	} {
		if !slices.Equal(list.got, list.want) {
			t.Errorf("%q, want %q", list.got, list.want)
		}
	}
}

func TestClusterIsDerivedFromFlyVariables(t *testing.T) {
	environ := strings.Fields("FLY_REGION=ord FLY_APP_NAME=shop FLY_MACHINE_ID=e2865641be9786 FLY_PRIVATE_IP=fdaa:0:1::2 " +
		"AQUIFER_CLUSTER_ENABLED=true AQUIFER_CLUSTER_PROVIDER=gossip AQUIFER_TRUSTED_NETWORKS=private")
	cfg, _, err := FromEnv(environ, "host")
	c := cfg.Cluster
	if err != nil || c.SelfID != "e2865641be9786" || c.SelfAddr != "http://[fdaa:0:1::2]:8080" || !slices.Equal(c.Join, []string{"ord.shop.internal:7946"}) {
		t.Errorf("derived %+v, %v", c, err)
	}
	cfg, _, err = FromEnv(append(environ, "AQUIFER_CLUSTER_SELF_ADDR=http://a:1", "AQUIFER_CLUSTER_JOIN=b:2"), "host")
	if c = cfg.Cluster; err != nil || c.SelfAddr != "http://a:1" || !slices.Equal(c.Join, []string{"b:2"}) {
		t.Errorf("explicit %+v, %v", c, err)
	}
}

// Every valid member ID is also a valid node ID.
func TestMemberIDsAreValidNodeIDs(t *testing.T) {
	for _, id := range []string{"a/b", "node@1", "n"} {
		c := mustConfig(t, "AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_SELF_ADDR=HTTP://A:80/", "AQUIFER_CLUSTER_SELF_ID="+id, trustsPrivate)
		if c.NodeID != id || c.Cluster.self().ID != id || c.Cluster.self().Address != "http://a" {
			t.Errorf("got %+v, whose name is %s", c.Cluster.self(), c.NodeID)
		}
	}
}

// A member's metadata includes its version.
func TestAMemberHasAVersion(t *testing.T) {
	if m := (ClusterConfig{SelfID: "node-1"}).self(); m.Version == "" {
		t.Errorf("%+v has no version", m)
	}
}

func TestRemoteConfig(t *testing.T) {
	const valkey = "AQUIFER_VALKEY_URL=rediss://user:secret@valkey.example:6380/3"
	c := mustConfig(t, valkey, "AQUIFER_REMOTE_IDEMPOTENCY_ENABLED=true", "AQUIFER_REMOTE_IDEMPOTENCY_TIMEOUT_MS=250",
		"AQUIFER_REMOTE_IDEMPOTENCY_PREFIX=k:", "AQUIFER_REMOTE_IDEMPOTENCY_TTL_SECONDS=60",
		"AQUIFER_REMOTE_RESULT_ENABLED=true", "AQUIFER_REMOTE_RESULT_PREFIX=r:", "AQUIFER_REMOTE_RESULT_MAX_BYTES=0").Remote
	want := RemoteConfig{
		IdempotencyEnabled: true, TimeoutMS: 250, IdempotencyPrefix: "k:", TTLSeconds: 60, ResultEnabled: true, ResultPrefix: "r:",
	}
	if c != want || c.Timeout() != 250*time.Millisecond || c.TTL() != time.Minute {
		t.Errorf("got %+v, want %+v", c, want)
	}
}

// The node uses the shared idempotency store if it is enabled, or if the drain sink is Valkey.
func TestSettingsThatEnableTheSharedStore(t *testing.T) {
	const valkey, sink = "AQUIFER_VALKEY_URL=valkey://valkey.example", "AQUIFER_DRAIN_SINK=valkey"
	for _, tt := range []struct {
		environ        []string
		claims, shares bool
	}{
		{nil, false, false},
		{[]string{"AQUIFER_REMOTE_IDEMPOTENCY_ENABLED=true"}, true, true},
		{[]string{"AQUIFER_REMOTE_RESULT_ENABLED=true"}, false, true},
		{[]string{sink}, false, false},
		{[]string{sink, "AQUIFER_DRAIN_ENABLED=true"}, true, true},
		{[]string{"AQUIFER_DRAIN_ENABLED=true", "AQUIFER_DRAIN_WEBHOOK_URL=http://sink.example"}, false, false},
	} {
		c := mustConfig(t, append(tt.environ, valkey)...)
		if c.claimsKeys() != tt.claims || c.shares() != tt.shares {
			t.Errorf("%v: claims %v, shares %v", tt.environ, c.claimsKeys(), c.shares())
		}
	}
}

func TestTracingSettings(t *testing.T) {
	const on = "OTEL_EXPORTER_OTLP_ENDPOINT=http://collector.test/base/ "
	for variables, want := range map[string]string{
		"":                                      "off []",
		"OTEL_TRACES_SAMPLER=xray":              "off []",
		on:                                      "http://collector.test/base/v1/traces map[service.instance.id:host service.name:aquifer]",
		on + "OTEL_SDK_DISABLED=true":           "off []",
		on + "OTEL_TRACES_EXPORTER=none":        "off []",
		on + "OTEL_TRACES_EXPORTER=zipkin":      "only otlp is supported",
		on + "OTEL_EXPORTER_OTLP_PROTOCOL=grpc": "off [{OTEL_EXPORTER_OTLP_PROTOCOL tracing is off",
		on + "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://other.test/in":     "http://other.test/in map",
		on + "OTEL_RESOURCE_ATTRIBUTES=service.name=a,b=c%2Cd":             "map[b:c,d service.instance.id:host service.name:a]",
		on + "OTEL_RESOURCE_ATTRIBUTES=service.name=a OTEL_SERVICE_NAME=b": "service.name:b]",
	} {
		c, warnings, err := FromEnv(strings.Fields(variables), "host")
		got := fmt.Sprint("off ", warnings)
		if err != nil {
			got = err.Error()
		} else if c.Tracing.enabled() {
			parsed := c.Tracing.parse(c.NodeID, new(settings.Report))
			got = fmt.Sprint(parsed.URL, " ", parsed.Resource)
		}
		if !strings.Contains(got, want) || strings.Contains(got, "SECRET") {
			t.Errorf("%s: got %q, want %q", variables, got, want)
		}
	}
}

func TestInvalidTracingVariableWarnsAndCountsAsUnset(t *testing.T) {
	const on = "OTEL_EXPORTER_OTLP_ENDPOINT=http://collector.test"
	for _, c := range []struct{ valid, invalid, want string }{
		{on, "OTEL_TRACES_SAMPLER=xray", "must be always_on"},
		{on + " OTEL_TRACES_SAMPLER=traceidratio", "OTEL_TRACES_SAMPLER_ARG=NaN", "must be a number from 0 to 1"},
		{on, "OTEL_EXPORTER_OTLP_HEADERS=a=b,SECRET", "entry 2 must be key=value"},
		{on, "OTEL_EXPORTER_OTLP_TRACES_HEADERS=SECRET OTEL_EXPORTER_OTLP_HEADERS=SECRET", "entry 1 must be key=value"},
		{on, "OTEL_RESOURCE_ATTRIBUTES=a", "entry 1 must be key=value"},
		{on, "OTEL_BSP_SCHEDULE_DELAY=0 OTEL_BSP_MAX_QUEUE_SIZE=many OTEL_EXPORTER_OTLP_TIMEOUT=-1", "must be a whole number"},
		{on, "OTEL_SDK_DISABLED=maybe", "must be true or false"},
		{on, "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=http://user:SECRET@collector.test", "without credentials"},
		{"", "OTEL_EXPORTER_OTLP_ENDPOINT=collector.test:4317", "must be an absolute http"},
		{"", "OTEL_BSP_SCHEDULE_DELAY=0", "must be a whole number"},
	} {
		valid, invalid := strings.Fields(c.valid), strings.Fields(c.invalid)
		want, _, _ := FromEnv(valid, "host")
		got, warnings, err := FromEnv(slices.Concat(valid, invalid), "host")
		if err != nil || got.Tracing != want.Tracing || len(warnings) != len(invalid) {
			t.Errorf("%s: got %+v, %v, %v", c.invalid, got.Tracing, warnings, err)
		}
		for _, w := range warnings {
			if !strings.Contains(c.invalid, w.Name+"=") || !strings.Contains(w.Text, c.want) || strings.Contains(w.Text, "SECRET") {
				t.Errorf("%s: got %v, want %q", c.invalid, w, c.want)
			}
		}
	}
}

func TestRouteBodyLimitYieldsToADeliberateSetting(t *testing.T) {
	for setting, want := range map[string]int64{"0": 0, "1000": 1000, "4MB": 32 << 20, "64MB": 64 << 20} {
		c, _, err := FromEnv([]string{"CONFIG_PATH=" + writeFile(t, "routes: {a: {url: 'https://a.example.com'}}"), "AQUIFER_MAX_BODY_BYTES=" + setting}, "host")
		if err != nil || c.viaRoutes()["a"].MaxBodyBytes != want {
			t.Errorf("%s: got %+v, %v", setting, c.viaRoutes()["a"], err)
		}
	}
}

func TestLogStatesTheLimitsOfEachRoute(t *testing.T) {
	file := writeFile(t, "routes: {a: {url: 'https://a.example.com', rps: 5, cost_per_minute: 90}}\ndefaults: {max_concurrent: 3}")
	c, _, err := FromEnv([]string{"CONFIG_PATH=" + file}, "host")
	var log strings.Builder
	c.file().LogRoutes(slog.New(slog.NewTextHandler(&log, nil)))
	const want = `name=a url=https://a.example.com max_wait=5m0s max_body=33554432 limits="{rps: 5, max_concurrent: 3, timeout: 600,`
	if err != nil || !strings.Contains(log.String(), want) || !strings.Contains(log.String(), "cost_per_minute: 90") {
		t.Errorf("got %s, %v", &log, err)
	}
}

// A reload during the start would be lost, so Reload returns an error.
func TestReloadDuringTheStart(t *testing.T) {
	n, err := New(mustConfig(t, "CONFIG_PATH="+writeFile(t, "defaults: {rps: 5}\n")), Deps{})
	if err != nil {
		t.Fatal(err)
	}
	if err := n.Reload(); !errors.Is(err, errStarting) {
		t.Errorf("reload before the store is open: %v", err)
	}
}
