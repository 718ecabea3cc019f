package settings_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

// trustsPrivate lets a node without tokens have members, regions and a control plane on other machines.
const trustsPrivate = "AQUIFER_TRUSTED_NETWORKS=private"

func mustConfig(t testing.TB, environ ...string) node.Config {
	t.Helper()
	c, warnings, err := node.FromEnv(environ, "host-1")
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

func problemsOf(t *testing.T, environ ...string) []node.Problem {
	t.Helper()
	c, _, err := node.FromEnv(environ, "host-1")
	var bad *node.ConfigError
	if !errors.As(err, &bad) {
		t.Fatalf("got error %v, want a *ConfigError", err)
	}
	if !reflect.DeepEqual(c, node.Config{}) {
		t.Error("a refused configuration was returned")
	}
	return bad.Problems
}

// problemText returns the expected text of a Problem for a setting and a message.
func problemText(name, says string) string {
	if strings.HasPrefix(says, "must ") {
		return name + " " + says
	}
	return name + ": " + says
}

func TestBooleans(t *testing.T) {
	for value, want := range map[string]bool{
		"1": true, "true": true, "TRUE": true, "Yes": true, "0": false, "false": false, "False": false, "NO": false, "": false,
	} {
		if c := mustConfig(t, "AQUIFER_IDEMPOTENCY_STRICT="+value); c.IdempotencyStrict != want {
			t.Errorf("%q is %v", value, c.IdempotencyStrict)
		}
	}
}

func TestTypedValuesEqualTheirPlainForm(t *testing.T) {
	for plain, typed := range map[string][]string{
		"PORT=9000":                   {" 9000 ", "9000\r", `"9000"`, "'9000'\r", "+9000", "9000.0", "09000"},
		"PORT=":                       {"\r", " ", `""`},
		"AQUIFER_PEER_SECRET=":        {"\r"},
		"AQUIFER_NODE_ID=Node-1":      {"Node-1\r", " Node-1"},
		"AQUIFER_LISTEN=127.0.0.1:80": {`"127.0.0.1:80"`, "127.0.0.1:80\r"},
		"AQUIFER_REGISTRY_URL=http://a.test/Path": {"http://a.test/Path\r", `"http://a.test/Path"`},
		"AQUIFER_EGRESS_ALLOW=a.test,b.test":      {`"a.test, b.test"`, "A.test,b.test\r"},
		"AQUIFER_IDEMPOTENCY_STRICT=true":         {"on", "ON", " True\r", "Y", "enabled"},
		"AQUIFER_BATCH_SCHEDULING=false":          {"off", `"Off"`, "n", "Disabled"},
		"AQUIFER_ACCOUNT_QUEUE=off":               {"OFF", "false", "0", "No\r"},
		"AQUIFER_LOG_LEVEL=warn":                  {"WARN", "Warning", `"warn"`},
		"AQUIFER_ATTEMPT_TIMEOUT_SECONDS=90":      {"90s", "90 S", "1m30s", "1.5m", "1 min 30 sec", "90000ms", "90 seconds"},
		"AQUIFER_QUEUED_TTL_SECONDS=172800":       {"2d", "48h", "2 Days"},
		"AQUIFER_PEBBLE_FLUSH_INTERVAL_MS=300":    {"300ms", "0.3s", ".3s"},
		"AQUIFER_MAX_BODY_BYTES=10485760":         {"10MB", "10 mb", "10MiB", "10m", "10Mi", "10240KB", "10485760 bytes", "10_485_760"},
		"AQUIFER_MEMORY_LIMIT_MB=1536":            {"1536MB", "1.5GB", "1.5g"},
		"AQUIFER_DB_MAX_BYTES=auto":               {"AUTO\r", `"auto"`},
		"AQUIFER_DB_MAX_BYTES=2199023255552":      {"2TB"},
		"AQUIFER_INBOUND_BENCHMARK_RPS=100":       {"100/s", "6000/min", "6000 jobs per minute", "100rps", "6000 RPM", "1000/10s"},
		"AQUIFER_INBOUND_START_PERCENT=50":        {"50%", "50 %"},
		"AQUIFER_MAX_PENDING_PER_UPSTREAM=20000":  {"2e4", "20000 jobs"},
		"CONFIG_PATH=testdata/targets.yaml":       {"testdata/targets.yaml\r", `"testdata/targets.yaml"`},
	} {
		name, _, _ := strings.Cut(plain, "=")
		want := mustConfig(t, plain, trustsPrivate)
		for _, value := range typed {
			if got, warnings, err := node.FromEnv([]string{name + "=" + value, trustsPrivate}, "host-1"); !reflect.DeepEqual(got, want) || len(warnings) > 0 {
				t.Errorf("%s=%q is not read as %s: warnings %v, error %v", name, value, plain, warnings, err)
			}
		}
	}
}

// A new setting gets units from its unit tag alone.
func TestEverySettingTakesItsOwnUnit(t *testing.T) {
	defaults := mustConfig(t)
	for _, s := range settings.Of(&defaults) {
		if !s.HasDurationOrSizeDefault() {
			continue
		}
		want := mustConfig(t, s.Name+"="+s.Default)
		if got := mustConfig(t, s.Name+"="+s.Default+s.Unit); !reflect.DeepEqual(got, want) {
			t.Errorf("%s=%s%s is not the default", s.Name, s.Default, s.Unit)
		}
	}
}

func TestLiteralValuesKeepTheirMeaningAndWarn(t *testing.T) {
	for _, tt := range []struct{ name, value, want string }{
		{"DB_PATH", `"jobs"`, `the quotes are taken literally in "\"jobs\""; remove them`},
		{"DB_PATH", "jobs ", `the surrounding space is taken literally in "jobs "; remove it`},
		{"DB_PATH", "jobs # mine", `the comment is taken literally in "jobs # mine"; put it on a line of its own`},
		{"DB_PATH", "~/jobs", `the leading ~ is taken literally in "~/jobs"; write the full path of the home directory`},
		{"AQUIFER_REMOTE_RESULT_PREFIX", "r:\r", `the carriage return is taken literally in "r:\r"; save the environment file with LF line endings`},
		{"AQUIFER_NODE_ID", "'a'", `the quotes are taken literally in "'a'"; remove them`},
		{"AQUIFER_PEER_SECRET", `"0123456789abcdef"`, `the quotes are taken literally in "[redacted]"; remove them`},
	} {
		c, warnings, err := node.FromEnv([]string{tt.name + "=" + tt.value}, "host-1")
		if err != nil || !slices.Contains(warnings, node.Warning{Name: tt.name, Text: tt.want}) {
			t.Errorf("%s=%q: warnings %q, error %v", tt.name, tt.value, warnings, err)
		}
		if !slices.Contains(append(c.Cluster.PeerSecret, c.DBPath, c.Remote.ResultPrefix, c.NodeID), tt.value) {
			t.Errorf("%s=%q was changed", tt.name, tt.value)
		}
	}
}

func TestAllowlistsTakeURLsAndWildcardsWithAWarning(t *testing.T) {
	c, warnings, err := node.FromEnv([]string{"AQUIFER_ALLOWED_URL_DOMAINS=HTTPS://a.test/,b.test", "AQUIFER_ALLOWED_WEBHOOK_DOMAINS=*.c.test"}, "host-1")
	if err != nil || !slices.Equal(append(c.AllowedURLDomains, c.AllowedWebhookDomains...), []string{"a.test", "b.test", "c.test"}) {
		t.Fatalf("got %q and %q, error %v", c.AllowedURLDomains, c.AllowedWebhookDomains, err)
	}
	const want = "*.c.test is read as c.test, which allows that host and all its subdomains, with any scheme and port; write c.test"
	if len(warnings) != 2 || warnings[1].Text != want {
		t.Errorf("warnings %q", warnings)
	}
}

// FuzzFromEnv checks that any value of a variable yields a valid configuration or a *ConfigError.
func FuzzFromEnv(f *testing.F) {
	for _, s := range settings.Of(new(node.Config)) {
		f.Add(s.Name, s.Default)
	}
	f.Add("AQUIFER_EGRESS_ALLOW", "10.0.0.0/8,::1,%")
	f.Fuzz(func(t *testing.T, name, value string) {
		if name == "CONFIG_PATH" {
			t.Skip("a fuzzer must not open what it likes")
		}
		c, _, err := node.FromEnv([]string{name + "=" + value}, "h")
		var bad *node.ConfigError
		if err != nil {
			if !errors.As(err, &bad) || len(bad.Problems) == 0 {
				t.Fatalf("got %v", err)
			}
			return
		}
		if err := c.Validate(); err != nil {
			t.Errorf("accepted, but: %v", err)
		}
	})
}

func TestLineEndingIsNoPartOfTheStoresName(t *testing.T) {
	for _, c := range []struct {
		written string
		stores  []string
		want    string
	}{
		{"my jobs\r", nil, ""},
		{"my jobs\r", []string{"my jobs"}, ""},
		{"my jobs\r", []string{"my jobs\r"}, `for f in 'my jobs'$'\r'*; do mv -n -- "$f" 'my jobs'"${f##*$'\r'}"; done`},
		{"my jobs", []string{"my jobs\r"}, "rename it"},
		{"my jobs\r", []string{"my jobs", "my jobs\r"}, "exists too"},
		{"my jobs", []string{"my jobs", "my jobs\r"}, ""},
	} {
		t.Chdir(t.TempDir())
		for _, name := range c.stores {
			_ = os.Mkdir(name, 0o700)
		}
		cfg, _, err := node.FromEnv([]string{"DB_PATH=" + c.written}, "a")
		if c.want == "" && cfg.DBPath != "my jobs" || c.want != "" && !strings.Contains(fmt.Sprint(err), c.want) {
			t.Errorf("%q beside %q: got %q, %v", c.written, c.stores, cfg.DBPath, err)
		}
	}
}

func TestPrintedDefaultsCanBeWritten(t *testing.T) {
	defaults := mustConfig(t)
	var printed strings.Builder
	if err := defaults.Print(&printed); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(printed.String(), "\nAQUIFER_EGRESS=auto\n") || strings.Contains(printed.String(), "\n# AQUIFER_") {
		t.Errorf("a default is missing in\n%s", &printed)
	}
	if got := mustConfig(t, strings.Split(printed.String(), "\n")...); !reflect.DeepEqual(got, defaults) {
		t.Errorf("the printed defaults give\n%+v, want\n%+v", got, defaults)
	}
}
