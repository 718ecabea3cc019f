package settings_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// configWithKeyFile reads a route with the given keys. The file "key" is beside the YAML file.
func configWithKeyFile(t *testing.T, route, key string, env ...string) (node.Config, error) {
	t.Helper()
	path := writeFile(t, "routes:\n  llm:\n    "+route)
	if err := os.WriteFile(filepath.Join(filepath.Dir(path), "key"), []byte(key), 0o600); err != nil {
		t.Fatal(err)
	}
	c, _, err := node.FromEnv(append(env, "CONFIG_PATH="+path, "A=secret-a", "B=secret-b"), "host")
	return c, err
}

func TestBackendsAreReadAndPrintedWithoutKeys(t *testing.T) {
	for route, want := range map[string]string{
		`{url: "http://a.test", api_key_env: A, max_concurrent: 2}`: `backends: [{url: "http://a.test", api_key: KEY, max_concurrent: 2}]`,
		`urls: ["dns+http://a.test/", "http://b.test"]`:             `urls: ["dns+http://a.test", "http://b.test"], max_concurrent: auto`,
		`backends: ["dns+http://a.test/", {URL: "http://b.test", name: b, spillAfter: 250ms, models: [m, 3.5]}]`: `backends: [` +
			`{url: "dns+http://a.test", max_concurrent: auto}, {url: "http://b.test", name: "b", models: {"3.5": "3.5", "m": "m"}, spill_after: 250ms}]`,
		`backends: [{url: "http://a.test", api_key_env: A, api_key_header: api-key, models: {large: large-eu, small: }}]`: `backends: [` +
			`{url: "http://a.test", api_key: KEY, api_key_header: api-key, models: {"large": "large-eu", "small": "small"}}]`,
		`backends: [{url: "http://a.test", api_key_env: A}, {url: "http://a.test/", api_key_file: key}]`: `backends: [` +
			`{url: "http://a.test", name: "http://a.test#A", api_key: KEY}, {url: "http://a.test", name: "http://a.test#key", api_key: KEY}]`,
		`backends: [{url: "http://a.test", models: x, max_concurrent: 2}, {url: "http://a.test", max_concurrent: auto up to 9}]`: `backends: [` +
			`{url: "http://a.test", models: {"x": "x"}, max_concurrent: 2}, {url: "http://a.test", name: "http://a.test#2", max_concurrent: auto up to 9}]`,
		`{max_concurrent: auto, backends: [{url: "http://a.test", api_key_env: A}, {url: "http://b.test", max_concurrent: 3}]}`: `backends: [` +
			`{url: "http://a.test", api_key: KEY, max_concurrent: auto}, {url: "http://b.test", max_concurrent: 3}]`,
	} {
		c, err := configWithKeyFile(t, route, "secret-file")
		if err != nil {
			t.Fatalf("%s: %v", route, err)
		}
		var printed strings.Builder
		if err := c.Print(&printed); err != nil {
			t.Fatal(err)
		}
		_, routes, _ := strings.Cut(printed.String(), "# Routes\n")
		if want = strings.ReplaceAll(want, "KEY", job.Redacted); !strings.Contains(routes, "llm: {"+want+", max_wait") {
			t.Errorf("%s:\n got %s\nwant %s", route, routes, want)
		}
		if all := fmt.Sprintf("%s %+v %#v", &printed, c, c); strings.Contains(all, "secret-") {
			t.Errorf("%s: an API key is printed", route)
		}
		if err := c.Validate(); err != nil || c.Targets.Pools["llm"].MaxConcurrent != 4096 {
			t.Errorf("%s: got %v, and the limits %+v", route, err, c.Targets.Pools["llm"])
		}
	}
}

func TestKeyFileIsReadAsEditorsSaveIt(t *testing.T) {
	for _, saved := range []string{"k-1", "k-1\n", " k-1\r\n\r\n", "\ufeffk-1\r\n", "\xff\xfek\x00-\x001\x00\r\x00\n\x00", `"k-1"`} {
		c, err := configWithKeyFile(t, `backends: [{url: "http://a.test", api_key_file: key}]`, saved)
		if err != nil || c.Routes["llm"].Backends[0].APIKey != "k-1" {
			t.Errorf("%q: got %v", saved, err)
		}
	}
}

func TestBrokenBackends(t *testing.T) {
	const a, b, fromFile = `url: "http://a.test"`, `url: "http://b.test"`, `[{url: "http://a.test", api_key_file: key}]`
	for _, tt := range []struct{ backends, key, name, message string }{
		{`[]`, "", "backends", "a list of 1 to 1000 entries"},
		{`a.test`, "", "backends[0].url", "an absolute http or https URL"},
		{`[{` + a + `}, [x]]`, "", "backends[1]", "a block of url, name"},
		{`[{` + a + `}, {name: b}]`, "", "backends[1].url", "an absolute http or https URL"},
		{`[{url: "http://a.test?key=secret"}]`, "", "backends[0].url", "an absolute http or https URL"},
		{`[{` + a + `, api_key: secret}]`, "", "backends[0].api_key", "one of url, name, api_key_env, api_key_file"},
		{`[{` + a + `, api_key_env: UNSET, api_key_header: X-Key}]`, "", "backends[0].api_key_env", `is set and not empty, got "UNSET"`},
		{`[{` + a + `, api_key_env: gsk_secret}]`, "", "backends[0].api_key_env", "the name of an environment variable"},
		{`[{` + a + `, api_key_env: A, api_key_file: key}]`, "k", "backends[0].api_key_file", "only one of"},
		{`[{` + a + `, api_key_file: absent}]`, "", "backends[0].api_key_file", "absent: no such file"},
		{`[{` + a + `, api_key_file: sk-secret-0123456789abcdef}]`, "", "backends[0].api_key_file", "none of that name"},
		{fromFile, "\ufeff\n", "backends[0].api_key_file", "is empty"},
		{fromFile, "secret1\nsecret2\n", "backends[0].api_key_file", "one line"},
		{fromFile, "OPENAI_KEY=secret\n", "backends[0].api_key_file", "without NAME="},
		{fromFile, "Bearer secret", "backends[0].api_key_file", "without spaces"},
		{fromFile, "secret\u200b", "backends[0].api_key_file", "ASCII"},
		{`[{` + a + `, api_key_header: X-Key}]`, "", "backends[0].api_key_header", "requires api_key_env or api_key_file"},
		{`[{` + a + `, api_key_env: A, api_key_header: "X-Key: secret"}]`, "", "backends[0].api_key_header", "the name of a header"},
		{`[{` + a + `, api_key_env: A, api_key_header: host}]`, "", "backends[0].api_key_header", "the name of a header"},
		{`[{` + a + `, name: "a b"}]`, "", "backends[0].name", "without spaces"},
		{`[{` + a + `, name: x}, {` + b + `, name: x}]`, "", "backends[1].name", "different from that of backends[0]"},
		{`[{` + a + `, api_key_env: A}, {` + a + `, api_key_file: key}]`, "secret-a", "backends[1]", "must differ from those of backends[0]"},
		{`[{` + a + `, models: []}]`, "", "backends[0].models", "a list of model names"},
		{`[{` + a + `, models: [{m: n}]}]`, "", "backends[0].models", "a list of model names"},
		{`[{` + a + `}, {` + b + `, spill_after: 0}]`, "", "backends[1].spill_after", "from 1ms to 1h"},
		{`[{` + a + `}, {` + b + `, spill_after: soon}]`, "", "backends[1].spill_after", "from 1ms to 1h"},
		{`[{` + a + `, spill_after: 5s}]`, "", "backends", "at least one backend must have no spill_after"},
		{`[{` + a + `, rpm: -1}]`, "", "backends[0].rpm", "0 for no limit"},
		{`[{` + a + `, tpm: many}]`, "", "backends[0].tpm", "0 for no limit"},
		{`[{` + a + `, max_concurrent: 0}]`, "", "backends[0].max_concurrent", `"auto"`},
		{`[{` + a + `, max_concurrent: many}]`, "", "backends[0].max_concurrent", `"auto"`},
	} {
		_, err := configWithKeyFile(t, "backends: "+tt.backends, tt.key)
		if err == nil {
			t.Errorf("%s is accepted", tt.backends)
		} else if text := err.Error(); !strings.Contains(text, "routes.llm."+tt.name+" in ") || !strings.Contains(text, tt.message) ||
			strings.Contains(text, "secret") || strings.Count(text, "\n") != 1 {
			t.Errorf("%s: %s", tt.backends, text)
		}
	}
}
