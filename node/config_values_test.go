package node

import (
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
)

func TestTypedValuesEqualTheirPlainForm(t *testing.T) {
	for plain, typed := range map[string][]string{
		"PORT=9000":                   {" 9000 ", "9000\r", `"9000"`, "'9000'\r", "+9000", "9000.0", "09000"},
		"PORT=":                       {"\r", " ", `""`},
		"AQUIFER_PEER_SECRET=":        {"\r"},
		"AQUIFER_NODE_ID=Node-1":      {"Node-1\r", " Node-1"},
		"AQUIFER_LISTEN=127.0.0.1:80": {`"127.0.0.1:80"`, "127.0.0.1:80\r"},
		"AQUIFER_REGISTRY_URL=http://a.test/Path":  {"http://a.test/Path\r", `"http://a.test/Path"`},
		"AQUIFER_EGRESS_ALLOW=a.test,b.test":       {`"a.test, b.test"`, "A.test,b.test\r"},
		"AQUIFER_IDEMPOTENCY_STRICT=true":          {"on", "ON", " True\r", "Y", "enabled"},
		"AQUIFER_BATCH_SCHEDULING=false":           {"off", `"Off"`, "n", "Disabled"},
		"AQUIFER_ACCOUNT_QUEUE=off":                {"OFF", "false", "0", "No\r"},
		"AQUIFER_LOG_LEVEL=warn":                   {"WARN", "Warning", `"warn"`},
		"AQUIFER_ATTEMPT_TIMEOUT_SECONDS=90":       {"90s", "90 S", "1m30s", "1.5m", "1 min 30 sec", "90000ms", "90 seconds"},
		"AQUIFER_QUEUED_TTL_SECONDS=172800":        {"2d", "48h", "2 Days"},
		"AQUIFER_PEBBLE_FLUSH_INTERVAL_MS=300":     {"300ms", "0.3s", ".3s"},
		"AQUIFER_MAX_BODY_BYTES=10485760":          {"10MB", "10 mb", "10MiB", "10m", "10Mi", "10240KB", "10485760 bytes", "10_485_760"},
		"AQUIFER_MEMORY_LIMIT_MB=1536":             {"1536MB", "1.5GB", "1.5g"},
		"AQUIFER_DB_MAX_BYTES=auto":                {"AUTO\r", `"auto"`},
		"AQUIFER_DB_MAX_BYTES=2199023255552":       {"2TB"},
		"AQUIFER_INBOUND_BENCHMARK_RPS=100":        {"100/s", "6000/min", "6000 jobs per minute", "100rps", "6000 RPM", "1000/10s"},
		"AQUIFER_INBOUND_START_PERCENT=50":         {"50%", "50 %"},
		"AQUIFER_MAX_PENDING_PER_UPSTREAM=20000":   {"2e4", "20000 jobs"},
		"CONFIG_PATH=testdata/config/targets.yaml": {"testdata/config/targets.yaml\r", `"testdata/config/targets.yaml"`},
	} {
		name, _, _ := strings.Cut(plain, "=")
		want := mustConfig(t, plain)
		for _, value := range typed {
			if got, warnings, err := FromEnv([]string{name + "=" + value}, "host-1"); !reflect.DeepEqual(got, want) || len(warnings) > 0 {
				t.Errorf("%s=%q is not read as %s: warnings %v, error %v", name, value, plain, warnings, err)
			}
		}
	}
}

// A new setting gets units from its unit tag alone.
func TestEverySettingTakesItsOwnUnit(t *testing.T) {
	want := mustConfig(t)
	for _, s := range want.settings() {
		if _, isNumber := parseNumber(s.fallback, ""); !isNumber || nanosIn(s.unit) == 0 && bytesIn(strings.ToLower(s.unit)) == 0 {
			continue
		}
		if got := mustConfig(t, s.name+"="+s.fallback+s.unit); !reflect.DeepEqual(got, want) {
			t.Errorf("%s=%s%s is not the default", s.name, s.fallback, s.unit)
		}
	}
}

func TestFractionalSettings(t *testing.T) {
	var tree struct {
		Rate float64 `env:"RATE" envDefault:"2.5" unit:"connections/s" min:"0.001" max:"1000000"`
	}
	rate := settingsOf(reflect.ValueOf(&tree).Elem(), "")[0]
	for value, want := range map[string]string{"": "2.5", "0.5": "0.5", "30/min": "0.5", "1e6": "1000000", "9 connections/2s": "4.5"} {
		problems := parseVariables(&tree, map[string]string{"RATE": value})
		if len(problems) > 0 || rate.violatedRule() != "" || rate.text() != want {
			t.Errorf("%q is %s with problems %v, want %s", value, rate.text(), problems, want)
		}
	}
	for _, value := range []string{"NaN", "Inf", "0,5", "5/0s", "5/", "5/fortnight", "5s", "90k/min", "1" + strings.Repeat("0", 400)} {
		if problems := parseVariables(&tree, map[string]string{"RATE": value}); len(problems) != 1 {
			t.Errorf("%q is accepted as %v", value, tree.Rate)
		}
	}
	for _, tree.Rate = range []float64{0, -1, 1e6 + 1, math.NaN()} {
		if got := rate.violatedRule(); got != "a number, 0.001 to 1000000" {
			t.Errorf("%v breaks the rule %q", tree.Rate, got)
		}
	}
}

func TestLiteralValuesKeepTheirMeaningAndWarn(t *testing.T) {
	for _, tt := range []struct{ name, value, want string }{
		{"DB_PATH", `"jobs"`, `the quotes are taken literally in "\"jobs\""; remove them`},
		{"DB_PATH", "jobs\r", `the carriage return is taken literally in "jobs\r"; save the environment file with LF line endings`},
		{"DB_PATH", "jobs ", `the surrounding space is taken literally in "jobs "; remove it`},
		{"DB_PATH", "jobs # mine", `the comment is taken literally in "jobs # mine"; put it on a line of its own`},
		{"DB_PATH", "~/jobs", `the leading ~ is taken literally in "~/jobs"; write the full path of the home directory`},
		{"AQUIFER_REMOTE_RESULT_PREFIX", "r:\r", `the carriage return is taken literally in "r:\r"; save the environment file with LF line endings`},
		{"AQUIFER_NODE_ID", "'a'", `the quotes are taken literally in "'a'"; remove them`},
		{"AQUIFER_PEER_SECRET", `"0123456789abcdef"`, `the quotes are taken literally in "[redacted]"; remove them`},
	} {
		c, warnings, err := FromEnv([]string{tt.name + "=" + tt.value}, "host-1")
		if err != nil || !slices.Contains(warnings, Warning{tt.name, tt.want}) {
			t.Errorf("%s=%q: warnings %q, error %v", tt.name, tt.value, warnings, err)
		}
		if !slices.Contains(append(c.Cluster.PeerSecret, c.DBPath, c.Remote.ResultPrefix, c.NodeID), tt.value) {
			t.Errorf("%s=%q was changed", tt.name, tt.value)
		}
	}
}

func TestIgnoredVariablesWarn(t *testing.T) {
	const direct = "it is ignored: the node uses only HTTPS_PROXY and HTTP_PROXY, and only with AQUIFER_EGRESS_PROXY=true"
	_, got, err := FromEnv([]string{
		"HTTP_PROXY=http://user:secret@proxy.test", "http_proxy=http://proxy.test", "https_proxy=http://proxy.test", "ALL_PROXY=", "NO_PROXY=a",
		"aquifer_log=json", "\ufeffPORT=9000", "DB_PATH=a", "db_path=b",
	}, "host-1")
	want := []Warning{
		{"HTTP_PROXY", direct},
		{"aquifer_log", `"aquifer_log" is ignored; write the name exactly as AQUIFER_LOG`},
		{"https_proxy", direct},
		{"\ufeffPORT", `"\ufeffPORT" is ignored; write the name exactly as PORT`},
	}
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("warnings %q, error %v", got, err)
	}
}

func TestAllowlistsTakeURLsAndWildcardsWithAWarning(t *testing.T) {
	c, warnings, err := FromEnv([]string{"AQUIFER_ALLOWED_URL_DOMAINS=HTTPS://a.test/,b.test", "AQUIFER_ALLOWED_WEBHOOK_DOMAINS=*.c.test"}, "host-1")
	if err != nil || !slices.Equal(append(c.AllowedURLDomains, c.AllowedWebhookDomains...), []string{"a.test", "b.test", "c.test"}) {
		t.Fatalf("got %q and %q, error %v", c.AllowedURLDomains, c.AllowedWebhookDomains, err)
	}
	const want = "*.c.test is read as c.test, which allows that host and all its subdomains, with any scheme and port; write c.test"
	if len(warnings) != 2 || warnings[1].Text != want {
		t.Errorf("warnings %q", warnings)
	}
}
