package node

import (
	"os"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf16"
)

func TestTypedFilesEqualTheCleanOne(t *testing.T) {
	const path = "testdata/config/targets.yaml"
	data, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	clean, want := string(data), mustConfig(t, "CONFIG_PATH="+path)
	with := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(clean) }
	var wide []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + clean)) {
		wide = append(wide, byte(unit), byte(unit>>8))
	}
	for name, text := range map[string]string{
		"CRLF":           with("\n", "\r\n"),
		"BOM":            "\ufeff" + clean,
		"UTF-16":         string(wide),
		"trailing space": with("\n", "  \n"),
		"markers":        "---\n" + clean + "---\n# end\n---\n",
		"upper case":     strings.ToUpper(clean),
		"other names":    with("upstreams", "targets", "max_concurrent", "maxConcurrent", "slow_start", "slow-start"),
		"both sections":  with(`  "*.example`, "targets:\n  \"*.example"),
		"quoted values":  with(": 0.5", `: "0.5"`, ": 20", ": ' 20 '", ": true", `: "true"`, ": 90", `: "090"`),
		"switches":       with("true", "On", "false", "0"),
		"units":          with("0.5", "30/min", "1000", "60000 requests per minute", ": 90", ": 1m30s", ": 5", ": 5/s"),
		"URLs":           with("api.example.com", "https://API.example.com:443/", `"*.example.org"`, "http://*.example.org"),
		"merge key":      with("  rps: 100\n", "  <<: {RPS: 100/s}\n"),
	} {
		t.Run(name, func(t *testing.T) {
			if text == clean {
				t.Fatal("the variant is the clean file")
			}
			got := mustConfig(t, "CONFIG_PATH="+writeFile(t, text))
			if !reflect.DeepEqual(got.Targets, want.Targets) || !reflect.DeepEqual(got.Webhooks, want.Webhooks) {
				t.Errorf("got  %+v\nwant %+v", got.Targets, want.Targets)
			}
		})
	}
}

func TestAmbiguousFilesKeepTheirMeaningAndWarn(t *testing.T) {
	for _, tt := range []struct {
		text, where, says string
		rps               float64
	}{
		{"defaults: {rps: 010}", "defaults.rps", "YAML reads 010 as the octal number 8; write 10 or 8", 8},
		{"defaults: {rps: 2.000}", "defaults.rps", "2.000 is read as 2; write 2000 or 2", 2},
		{"defaults: {rps: 3}\ntargets:\n  a.test:\n    rps:\n", "targets.a.test.rps", "it has no value, so the default applies; write a value or remove the line", 3},
		{"targets: {'https://a.test/v1': {rps: 4}}", "targets.https://a.test/v1", "the path is ignored and the limits apply to all of a.test; write the host alone", 4},
	} {
		path := writeFile(t, tt.text)
		c, warnings, err := FromEnv([]string{"CONFIG_PATH=" + path}, "host-1")
		if want := (Warning{tt.where + " in " + path, tt.says}); err != nil || len(warnings) != 1 || warnings[0] != want {
			t.Errorf("%q: warnings %q, error %v", tt.text, warnings, err)
		}
		if got := c.Targets.For("a.test").RPS; got != tt.rps {
			t.Errorf("%q: rps is %v, want %v", tt.text, got, tt.rps)
		}
	}
}

func TestExactEntryWinsThenTheLongestWildcard(t *testing.T) {
	c := mustConfig(t, "CONFIG_PATH="+writeFile(t, `
defaults: {rps: 1}
targets:
  "*.example.com": {rps: 2}
  "*.EU.example.com.": {rps: 3}
  api.eu.example.com: {rps: 4}
  "https://*.example.com:8443": {rps: 5}
`))
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
	for host, want := range map[string]float64{
		"example.com": 1, "badexample.com": 1, "a.example.com.evil.test": 1, "a.example.com:9000": 1,
		"a.example.com": 2, "A.b.Example.com.:443": 2, "eu.example.com": 2,
		"a.eu.example.com": 3, "v2.api.eu.example.com": 3, "api.eu.example.com": 4, "api.eu.example.com:8443": 5,
	} {
		if target, receiver := c.Targets.For(host).RPS, c.Webhooks.For(host).RPS; target != want || receiver != want {
			t.Errorf("%s has rps %v as a target and %v as a receiver, want %v", host, target, receiver, want)
		}
	}
}

func TestDocumentedFileLoadsWithoutWarnings(t *testing.T) {
	page, err := os.ReadFile("../docs/operate/configuration.md")
	if err != nil {
		t.Fatal(err)
	}
	_, example, _ := strings.Cut(string(page), "```yaml\n")
	example, _, _ = strings.Cut(example, "```")
	c := mustConfig(t, "CONFIG_PATH="+writeFile(t, example))
	if got := c.Targets.For("localhost:11434").Timeout; got != 10*time.Minute {
		t.Errorf("the entry with a URL has timeout %v", got)
	}
}
