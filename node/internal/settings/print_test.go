package settings_test

import (
	"bytes"
	"errors"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

// Secrets stay hidden wherever a setting is shown.
func TestSecretsAreRedacted(t *testing.T) {
	tree := struct {
		Set   string `env:"AQUIFER_A" secret:"true" oneof:"x,y"`
		Unset string `env:"AQUIFER_B" secret:"true"`
		Open  string `env:"AQUIFER_C"`
		User  string `env:"AQUIFER_D" secret:"url"`
		None  string `env:"AQUIFER_E" secret:"url"`
	}{Set: "hunter2", Open: "shown", User: "http://hunter2@host/", None: "http://host/"}
	var got []string
	for _, s := range settings.Of(&tree) {
		got = append(got, s.Text())
	}
	if !slices.Equal(got, []string{"[redacted]", "", "shown", "http://[redacted]@host/", "http://host/"}) {
		t.Errorf("shown as %q", got)
	}
	bad := problemsOf(t, "AQUIFER_REGISTRY_URL=http://me:hunter2@canalis/register", trustsPrivate)
	if len(bad) != 1 || bad[0].Value != "http://[redacted]@canalis/register" {
		t.Errorf("refused with %v", bad)
	}
}

// Print redacts each URL setting that may contain a secret, also when another setting inherits the URL.
func TestPrintHidesURLs(t *testing.T) {
	c := mustConfig(t, "AQUIFER_VALKEY_URL=redis://sentinel:26379?master_set=m&sentinel_password=SENTSECRET", trustsPrivate,
		"AQUIFER_REGISTRY_URL=http://canalis/register?token=SENTSECRET", "AQUIFER_DRAIN_WEBHOOK_URL=http://sink/drain?token=SENTSECRET")
	var out bytes.Buffer
	if err := c.Print(&out); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"\nAQUIFER_VALKEY_URL=redis://sentinel:26379?master_set=[redacted]&sentinel_password=[redacted]\n",
		"\nAQUIFER_CLUSTER_VALKEY_URL=redis://sentinel:26379?master_set=[redacted]&sentinel_password=[redacted]\n",
		"\nAQUIFER_REGISTRY_URL=http://canalis/register?token=[redacted]\n", "\nAQUIFER_DRAIN_WEBHOOK_URL=http://sink/drain?token=[redacted]\n",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in\n%s", want, &out)
		}
	}
	if strings.Contains(out.String(), "SENTSECRET") {
		t.Errorf("a secret is printed:\n%s", &out)
	}
	for _, p := range problemsOf(t, "AQUIFER_REGISTRY_URL=canalis/register?token=SENTSECRET", "AQUIFER_DRAIN_ENABLED=true",
		"AQUIFER_DRAIN_WEBHOOK_URL=http://sink:99999/?token=SENTSECRET") {
		if strings.Contains(p.String(), "SENTSECRET") || !strings.Contains(p.String(), "token=[redacted]") {
			t.Error(p)
		}
	}
}

// Loading the output of Print yields the same configuration.
func TestPrintRoundTrip(t *testing.T) {
	path := writeFile(t, "defaults: {rps: 0.5}\nupstreams: {API.example: {rps: 1000, timeout: 0}}\nwebhooks: {max_concurrent: 9}\n")
	c := mustConfig(t, "CONFIG_PATH="+path, "AQUIFER_ALLOWED_URL_DOMAINS=a.example, b.example", "AQUIFER_MEMORY_LIMIT_MB=0",
		"AQUIFER_SHARED_IDEMPOTENCY_ENABLED=yes", "AQUIFER_NODE_ID=n1")
	var out bytes.Buffer
	if err := c.Print(&out); err != nil {
		t.Fatal(err)
	}
	var environ []string
	for line := range strings.Lines(out.String()) {
		if !strings.HasPrefix(line, "#") {
			environ = append(environ, strings.TrimSuffix(line, "\n"))
		}
	}
	if again := mustConfig(t, environ...); !reflect.DeepEqual(again, c) {
		t.Errorf("got  %+v\nwant %+v", again, c)
	}
	for _, line := range []string{
		"#   defaults: {rps: 0.5, max_concurrent: 1, timeout: 120, slow_start: false, share_by: dispatch}\n#   api.example: {rps: 1000, max_concurrent: 1, timeout: 0, slow_start: false, share_by: dispatch}\n",
		"#   defaults: {rps: 0.5, max_concurrent: 9, timeout: 120, slow_start: false, share_by: dispatch}\n#   api.example: {rps: 1000, max_concurrent: 9, timeout: 0, slow_start: false, share_by: dispatch}\n",
	} {
		if !strings.Contains(out.String(), line) {
			t.Errorf("%s\nlacks %s", &out, line)
		}
	}
}

// Print shows all of a target's effective limits.
func TestPrintShowsWholeTargets(t *testing.T) {
	path := writeFile(t, "upstreams: {api.example: {rps: 7, slow_start: true, share_by: use, shared: true}}\n")
	var out strings.Builder
	c := mustConfig(t, "CONFIG_PATH="+path)
	if err := c.Print(&out); err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{
		"#   api.example: {rps: 7, max_concurrent: 1, timeout: 120, slow_start: true, share_by: use, shared: true}\n",
		"#   defaults: {rps: 2, max_concurrent: 1, timeout: 120, slow_start: false, share_by: dispatch}\n",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in\n%s", want, &out)
		}
	}
}

// Print shows the effective instance TTL, which is at least three heartbeats.
func TestPrintedInstanceTTL(t *testing.T) {
	var out strings.Builder
	c := mustConfig(t, "AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_PROVIDER=valkey", "AQUIFER_CLUSTER_SELF_ADDR=http://a:8080",
		"AQUIFER_VALKEY_URL=valkey://h", "AQUIFER_CLUSTER_HEARTBEAT_SECONDS=20", trustsPrivate)
	if err := c.Print(&out); err != nil || !strings.Contains(out.String(), "\nAQUIFER_CLUSTER_INSTANCE_TTL_SECONDS=60\n") {
		t.Errorf("%v, printed %s", err, &out)
	}
	if c := mustConfig(t); c.Cluster.InstanceTTLSecs != 15 {
		t.Errorf("by default %d s", c.Cluster.InstanceTTLSecs)
	}
}

func TestPrintReturnsTheWritersError(t *testing.T) {
	c := mustConfig(t)
	if err := c.Print(failing{}); !errors.Is(err, os.ErrClosed) {
		t.Errorf("got %v", err)
	}
}

type failing struct{}

func (failing) Write([]byte) (int, error) { return 0, os.ErrClosed }
