package node

import (
	"encoding/base64"
	"fmt"
	"math"
	"strings"
	"testing"
	"time"
)

// Each problem states the name, the rule and the value exactly once.
func TestBadValues(t *testing.T) {
	const number, hosts = "must be a whole number", "must be a list of host names without port or path"
	for _, tt := range []struct{ variable, says string }{
		{"AQUIFER_REPLICATION=valkey", `must be auto or off as long as AQUIFER_VALKEY_URL is not set, got "valkey"`},
		{"AQUIFER_BATCH_SCHEDULING=maybe", `must be true or false (or on, off, yes, no, 1, 0), got "maybe"`},
		{"AQUIFER_ALLOWED_ORIGINS=app.example", `must be * or a list of scheme://host[:port] without a path, got "app.example"`},
		{"AQUIFER_ALLOWED_HOSTS=a.example:80", `must be * or a list of host names without port or path, got "a.example:80"`},
		{"AQUIFER_RETRY_AFTER_SECONDS=five", number + ` (or a duration such as 30s or 5m), got "five"`},
		{"AQUIFER_RETRY_AFTER_SECONDS=0", number + `, 1 to 60, got "0"`},
		{"AQUIFER_RETRY_AFTER_SECONDS=1.5", number + ` (in s), got "1.5"`},
		{"AQUIFER_RETRY_AFTER_SECONDS=500ms", number + ` (in s), got "500ms"`},
		{"AQUIFER_RETRY_AFTER_SECONDS=2m", number + `, 1 to 60, got "120"`},
		{"AQUIFER_RETRY_AFTER_SECONDS=5MB", number + ` (or a duration such as 30s or 5m), got "5MB"`},
		{"AQUIFER_RETRY_AFTER_SECONDS=5 # seconds", number + ` (put the comment on a line of its own), got "5 # seconds"`},
		{"AQUIFER_MAX_BODY_BYTES=30s", number + ` (or a size such as 10MB), got "30s"`},
		{"AQUIFER_MAX_BODY_BYTES=9999999999TB", number + `, got "9999999999TB"`},
		{"AQUIFER_PEBBLE_CACHE_MB=512KB", number + ` (in MB), got "512KB"`},
		{"AQUIFER_INBOUND_BENCHMARK_RPS=100/min", number + ` (in jobs/s), got "100/min"`},
		{"AQUIFER_MAX_PENDING_PER_UPSTREAM=10,000", number + ` (write no thousands separator, and a point for a fraction), got "10,000"`},
		{"AQUIFER_MAX_PENDING_PER_UPSTREAM=10.000", number + ` (write no thousands separator, and a point for a fraction), got "10.000"`},
		{"AQUIFER_RETRY_AFTER_SECONDS=0x5", number + ` (or a duration such as 30s or 5m), got "0x5"`},
		{"AQUIFER_RETRY_AFTER_SECONDS=99999999999999999999", number + `, got "99999999999999999999"`},
		{"AQUIFER_FOLLOW_REDIRECTS=6", number + `, 0 to 5, got "6"`},
		{"AQUIFER_MAX_BODY_BYTES=-1", number + `, at least 0, got "-1"`},
		{"AQUIFER_MEMORY_LIMIT_MB=-1", `must be auto or a whole number of at least 0, got "-1"`},
		{"AQUIFER_MEMORY_LIMIT_MB=half", `must be auto or a whole number of at least 0 (or a size such as 10MB), got "half"`},
		{"AQUIFER_SHUTDOWN_TIMEOUT_SECONDS=0", number + `, 1 to 3600, got "0"`},
		{"AQUIFER_SHUTDOWN_QUIESCE_MS=30000", `must be less than AQUIFER_SHUTDOWN_TIMEOUT_SECONDS (30), got "30000"`},
		{"AQUIFER_PROXY_DIRECT_ATTEMPT_TIMEOUT_SECONDS=0", number + `, 1 to 600, got "0"`},
		{"AQUIFER_PROXY_BREAKER_RETRY_MULTIPLIER=0", number + `, 1 to 100, got "0"`},
		{"AQUIFER_PROXY_BREAKER_RETRY_MULTIPLIER=2.5", number + `, got "2.5"`},
		{"AQUIFER_PROXY_BREAKER_DEFAULT_COOLDOWN_SECONDS=0", number + `, 1 to 3600, got "0"`},
		{"AQUIFER_EGRESS=private", `must be one of auto, any, public, got "private"`},
		{"AQUIFER_LOG=xml", `must be one of auto, json, text, got "xml"`},
		{"AQUIFER_LOG_LEVEL=loud", `must be one of debug, info, warn, error, got "loud"`},
		{"PORT=http", number + `, got "http"`},
		{"PORT=65536", number + `, 1 to 65535, got "65536"`},
		{"AQUIFER_LISTEN=8080", `must be host:port with a port from 0 to 65535, got "8080"`},
		{"AQUIFER_LISTEN=:99999", `must be host:port with a port from 0 to 65535, got ":99999"`},
		{"AQUIFER_DEBUG_ADDR=localhost", `must be host:port with a port from 0 to 65535, got "localhost"`},
		{"AQUIFER_NODE_ID=a\r\nb", `must be 1 to 128 visible ASCII characters without "," and "=", got "a\r\nb"`},
		{"AQUIFER_NODE_ID=a=b", `must be 1 to 128 visible ASCII characters without "," and "=", got "a=b"`},
		{"AQUIFER_CLUSTER_SELF_ID=a b", `must be 1 to 128 visible ASCII characters without "," and "=", got "a b"`},
		{"AQUIFER_PEER_SECRET=,", `must be a list with an entry, or empty, got ","`},
		{"AQUIFER_PEER_SECRET=  ", `must be a list with an entry, or empty, got "  "`},
		{"AQUIFER_CLUSTER_GOSSIP_KEY= , ,", `must be a list with an entry, or empty, got ", ,"`},
		{"AQUIFER_ALLOWED_URL_DOMAINS=,", `must be a list with an entry, or empty, got ","`},
		{"AQUIFER_NODE_ID=" + strings.Repeat("n", 129), `must be 1 to 128 visible ASCII characters without "," and "=", got "` + strings.Repeat("n", 129) + `"`},
		{"AQUIFER_ALLOWED_URL_DOMAINS=a.example,https://b.example/v1", hosts + `, got "https://b.example/v1"`},
		{"AQUIFER_ALLOWED_URL_DOMAINS=*.", hosts + `, got "*."`},
		{"AQUIFER_ALLOWED_URL_DOMAINS=*", hosts + `, got "*"`},
		{"AQUIFER_ALLOWED_WEBHOOK_DOMAINS=b.example:443", hosts + `, got "b.example:443"`},
		{"AQUIFER_REGISTRY_URL=canalis:8080/x", `must be an absolute http or https URL without credentials and fragment, got "canalis:8080/x"`},
		{"AQUIFER_REGISTRY_INTERVAL_SECONDS=0", number + `, 1 to 3600, got "0"`},
		{"AQUIFER_EGRESS_ALLOW=10.0.0.0/33", `must be a list of host names, addresses or CIDRs, got "10.0.0.0/33"`},
		{"CONFIG_PATH=/no/such/file", "open /no/such/file: no such file or directory"},
	} {
		checkRejected(t, tt.says, tt.variable)
	}
}

func TestAllProblemsAtOnce(t *testing.T) {
	path := writeFile(t, "defaults: {rps: 0}\nwebhooks: {max_concurrent: 0}\n")
	_, _, err := FromEnv([]string{"PORT=x", "AQUIFER_LOG=y", "AQUIFER_EGRESS_ALLOW=/", "CONFIG_PATH=" + path}, "")
	want := fmt.Sprintf(`the configuration is not valid:
  PORT must be a whole number, got "x"
  AQUIFER_LOG must be one of auto, json, text, got "y"
  AQUIFER_NODE_ID must be 1 to 128 visible ASCII characters without "," and "=", got ""
  AQUIFER_EGRESS_ALLOW must be a list of host names, addresses or CIDRs, got "/"
  defaults.rps in %[1]s must be a number from 0.001 to 1000000000, got "0"
  webhooks.max_concurrent in %[1]s must be "auto", "auto up to N" or N, a whole number, 1 to 65536, got "0"`, path)
	if err == nil || err.Error() != want {
		t.Errorf("got  %v\nwant %s", err, want)
	}
}

func TestValidateOfAHandMadeConfig(t *testing.T) {
	if err := new(Config).Validate(); err == nil {
		t.Error("the zero Config is valid")
	}
	c := mustConfig(t)
	c.Targets.Hosts["api.example"] = Target{RPS: math.NaN(), MaxConcurrent: 1}
	if err := c.Validate(); err == nil || !strings.Contains(err.Error(), "Targets.api.example.rps must be a number from 0.001") {
		t.Errorf("got %v", err)
	}
	c = mustConfig(t)
	c.Webhooks.Hosts["API.example:80"] = c.Webhooks.Default
	if err := c.Validate(); err == nil || !strings.Contains(err.Error(), `Webhooks.Hosts must be keyed by job.HostOf, which returns "api.example", got "API.example:80"`) {
		t.Errorf("got %v", err)
	}
}

func TestRoutesInCodeAreValidated(t *testing.T) {
	c := mustConfig(t)
	c.Routes = map[string]Route{"a": {URL: "https://a.example.com", MaxWait: -time.Second}}
	if err := c.Validate(); err == nil || !strings.Contains(err.Error(), "Routes.a.max_wait") {
		t.Errorf("got %v", err)
	}
}

const (
	apiToken   = "api-token-0123456789"
	adminToken = "admin-token-0123456789"
)

func TestInvalidTokenSettings(t *testing.T) {
	const tokens = "AQUIFER_API_TOKENS=" + apiToken
	for want, environ := range map[string][]string{
		"AQUIFER_API_TOKENS: token 2 must consist of visible ASCII": {tokens + "," + apiToken + " x"},
		"AQUIFER_API_TOKENS: token 1 must not also be in":           {tokens, "AQUIFER_ADMIN_TOKENS=" + apiToken},
		"AQUIFER_ADMIN_TOKENS must be a list with an entry":         {"AQUIFER_ADMIN_TOKENS=,"},
		"AQUIFER_PEER_SECRET: required when a node with tokens has a cluster": {
			tokens, "AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_SELF_ADDR=http://a", "AQUIFER_CLUSTER_MEMBERS=b=http://b",
		},
		"AQUIFER_PEER_SECRET: required": {tokens, "AQUIFER_REGION=ord", "AQUIFER_REGIONS=iad=http://iad"},
	} {
		if got := fmt.Sprint(problemsOf(t, environ...)); !strings.Contains(got, want) || strings.Contains(got, apiToken) {
			t.Errorf("got %s, want %q and no token", got, want)
		}
	}
}

func TestTokenWarnings(t *testing.T) {
	for want, environ := range map[string][]string{
		"[]": {"AQUIFER_API_TOKENS=" + apiToken, "AQUIFER_TOKEN=" + apiToken},
		"[{AQUIFER_ADMIN_TOKENS token 2 has fewer than 16 characters and may be guessed}]":                   {"AQUIFER_ADMIN_TOKENS=" + adminToken + ",short"},
		"[{AQUIFER_TOKEN only clients read it; the node requires no token until AQUIFER_API_TOKENS is set}]": {"AQUIFER_TOKEN=" + apiToken},
	} {
		if _, warnings, err := FromEnv(environ, "host"); err != nil || fmt.Sprint(warnings) != want {
			t.Errorf("got %v, %v, want %s", warnings, err, want)
		}
	}
}

func TestBadTLSAndProxySettings(t *testing.T) {
	const files = "AQUIFER_TLS_CERT_FILE=missing.pem AQUIFER_TLS_KEY_FILE=missing.pem"
	for environ, want := range map[string]string{
		"AQUIFER_TLS_CERT_FILE=c.pem": "AQUIFER_TLS_KEY_FILE: required",
		files:                         "open missing.pem",
		files + " AQUIFER_CLUSTER_ENABLED=true AQUIFER_CLUSTER_SELF_ADDR=http://a.test": "must be an https URL",
		"AQUIFER_REPLICATION=valkey AQUIFER_VALKEY_URL=redis://v.test":                  "AQUIFER_REPLICATION_KEYS: must be set",
		"AQUIFER_EGRESS_PROXY=true":                               "requires HTTPS_PROXY or HTTP_PROXY",
		"AQUIFER_EGRESS_PROXY=true HTTPS_PROXY=socks5://p.test:1": "HTTPS_PROXY must be http://",
	} {
		if _, _, err := FromEnv(strings.Fields(environ), "host-1"); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", environ, err, want)
		}
	}
}

func TestInvalidSigningSecretsAreReportedWithoutTheirValues(t *testing.T) {
	encoded := func(n int) string { return base64.StdEncoding.EncodeToString([]byte(strings.Repeat("s", n))) }
	for variable, says := range map[string]string{
		"AQUIFER_WEBHOOK_SECRET=" + encoded(32):                                "secret 1 does not start with whsec_",
		"AQUIFER_WEBHOOK_SECRET=whsec_" + encoded(32) + ",whsec_" + encoded(9): "24 to 64 bytes in base64, but secret 2 has 9 bytes",
		"AQUIFER_WEBHOOK_SECRET=whsec_" + encoded(65):                          "secret 1 has 65 bytes",
		"AQUIFER_WEBHOOK_SECRET=whsec_" + encoded(33) + "!":                    "secret 1 is not base64",
		"AQUIFER_WEBHOOK_SECRET=\t,":                                           "AQUIFER_WEBHOOK_SECRET",
		"L8_PRIVATE_KEY=" + encoded(32):                                        "L8_PRIVATE_KEY: an Ed25519 private key must have 64 bytes, got 32",
		"L8_PRIVATE_KEY=" + encoded(64):                                        "must be the public key of its first 32 bytes",
		"L8_PRIVATE_KEY=!" + encoded(64):                                       "L8_PRIVATE_KEY: the key must be in base64",
	} {
		_, _, err := FromEnv([]string{variable}, "host")
		if err == nil || !strings.Contains(err.Error(), says) || strings.Contains(err.Error(), encoded(6)) {
			t.Errorf("%s: got %v, want %q", variable, err, says)
		}
	}
}

func TestBadWebSocketSettings(t *testing.T) {
	for _, c := range []struct {
		environ []string
		want    string
	}{
		{[]string{"AQUIFER_WS_STORE=valkey"}, "AQUIFER_WS_STORE must be auto or pebble as long as AQUIFER_VALKEY_URL is not set"},
		{[]string{"AQUIFER_WS_STORE=valkey", "AQUIFER_VALKEY_URL=http://h"}, "AQUIFER_VALKEY_URL: the Valkey URL must begin with"},
		{[]string{"AQUIFER_WS_STORE=valkey", "AQUIFER_VALKEY_URL=valkey://h", "AQUIFER_VALKEY_CA_FILE=ca.pem"}, "AQUIFER_VALKEY_CA_FILE: a CA file needs"},
		{[]string{"AQUIFER_WS_DEFAULT_UPSTREAM=https://h"}, "AQUIFER_WS_DEFAULT_UPSTREAM: the backend must be an absolute ws://"},
		{[]string{"AQUIFER_WS_DEFAULT_UPSTREAM=ws://h", "AQUIFER_ALLOWED_URL_DOMAINS=g"}, "must be on a host of AQUIFER_ALLOWED_URL_DOMAINS"},
		{[]string{"AQUIFER_WS_ALLOWED_ORIGINS=*,https://a/"}, "AQUIFER_WS_ALLOWED_ORIGINS must be * or a list of scheme://host"},
		{[]string{"AQUIFER_WS_ALLOWED_ORIGINS=a.example"}, "AQUIFER_WS_ALLOWED_ORIGINS must be"},
		{[]string{"AQUIFER_WS_CONNECT_RPS=0"}, "AQUIFER_WS_CONNECT_RPS must be"},
	} {
		if got := problemsOf(t, c.environ...); len(got) != 1 || !strings.Contains(got[0].String(), c.want) {
			t.Errorf("%q: got %q, want %q", c.environ, got, c.want)
		}
	}
}

func TestSyncLagMustExceedTheFlushInterval(t *testing.T) {
	checkRejected(t, `must be 0 or above AQUIFER_PEBBLE_FLUSH_INTERVAL_MS (100), otherwise new jobs are always rejected, got "100"`,
		"AQUIFER_PEBBLE_FLUSH_INTERVAL_MS=100", "AQUIFER_MAX_SYNC_LAG_MS=100")
}
