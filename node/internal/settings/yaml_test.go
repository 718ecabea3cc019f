package settings_test

import (
	"os"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf16"

	"github.com/aquifer-fleet/aquifer/node"
)

func TestEmptyFiles(t *testing.T) {
	for _, text := range []string{"", "\n", "# nothing\n", "---\n", "null", "{}", "defaults:\nupstreams:\nwebhooks:\n"} {
		if c := mustConfig(t, "CONFIG_PATH="+writeFile(t, text)); c.Targets.For("x").RPS != 2 {
			t.Errorf("%q: got %+v", text, c.Targets)
		}
	}
}

const onlyJobs = "must be unset, because it applies only to jobs; set it under upstreams, pools or defaults"

func TestBrokenFiles(t *testing.T) {
	const (
		rps, slots = "must be a number from 0.001 to 1000000000", `must be "auto", "auto up to N" or N, a whole number, 1 to 65536`
		seconds    = "must be whole seconds from 0 to 86400"
		host       = `the name must be a host, host:port, URL or wildcard such as "*.example.com", in ASCII and without credentials`
	)
	for _, tt := range []struct{ text, where, says string }{
		{"defaults: [", "", "go-yaml load error in parser (while parsing a flow node) at L2.C1: did not find expected node content"},
		{"- rps: 1", "line 1", `must be a block of defaults, upstreams and webhooks, got "a list"`},
		{"default: {rps: 1}", "default", `the name must be one of defaults, upstreams (or targets), webhooks, routes, pools`},
		{"defaults:\n  rsp: 1", "defaults.rsp", `the name must be one of rps, max_concurrent, timeout, slow_start, share_by, shared, cost, cost_per_minute, weights, learn_limits, hint_scope, hold_while_down, rpm, tpm, max_retries, require_2xx, max_concurrent_per_tenant`},
		{"webhooks: {rps: fast}", "webhooks.rps", rps + ` (or a rate such as 100/min), got "fast"`},
		{"webhooks: {rps: 1.000/min}", "webhooks.rps", rps + ` (three digits after a separator are ambiguous: write 1500 or 1.5), got "1.000/min"`},
		{"webhooks: {rps: 900 tokens/min}", "webhooks.rps", rps + ` (or a rate such as 100/min), got "900 tokens/min"`},
		{"webhooks:\n  rps: 0,5", "webhooks.rps", rps + ` (write no thousands separator, and a point for a fraction), got "0,5"`},
		{"webhooks: {rps: “5”}", "webhooks.rps", rps + ` (remove the typographic quotes), got "“5”"`},
		{"defaults:\n  rps:5", "defaults", `must be a block of rps, max_concurrent, timeout, slow_start, share_by, shared, cost, cost_per_minute, weights, learn_limits, hint_scope, hold_while_down, rpm, tpm, max_retries, require_2xx, max_concurrent_per_tenant (write a colon and a space after each name), got "rps:5"`},
		{"defaults:\n  rps:5\n  timeout: 1", "", `line 2: a name needs a colon and a space before its value, as in "rps: 5"`},
		{"```yaml\ndefaults: {rps: 5}\n```", "", "line 1: remove the Markdown code fence"},
		{"defaults:\n\trps: 5", "", "line 2: YAML does not allow tabs for indentation; use spaces"},
		{"defaults:\n  rps:\u00a05\n  timeout: 1", "", "line 2: the line has a no-break space (U+00A0); use plain spaces"},
		{"targets:\n  *.example.com:\n    rps: 5", "", `line 2: a name that begins with * needs quotes, as in "*.example.com"`},
		{"targets: {*: {rps: 5}}", "", `line 1: a name that begins with * needs quotes, as in "*.example.com"`},
		{"targets:\n  [::1]:80: {rps: 5}", "", `line 2: an IPv6 address needs quotes, as in "[::1]:8080"`},
		{"defaults: {rps: 1, RPS: 2}", "defaults.rps", "the name must be unique"},
		{"upstreams: {a.example: {}}\ntargets: {'https://a.example/': {}}", "targets.https://a.example/", `the name must be a different host from "a.example"`},
		{"targets: {'*.a.example': {}, '*.A.example.:443': {}}", "targets.*.a.example", `the name must be a different host from "*.A.example.:443"`},
		{"targets: {'api.*.example': {}}", "targets.api.*.example", host},
		{"targets: {'*example.com': {}}", "targets.*example.com", host},
		{"targets: {'*.0.0.1': {}}", "targets.*.0.0.1", host},
		{"targets: {'*.': {}}", "targets.*.", host},
		{"targets: {10.0.0.0/8: {}}", "targets.10.0.0.0/8", host},
		{"targets: {'ftp://a.example': {}}", "targets.ftp://a.example", host},
		{"upstreams: [a]", "upstreams", `must be a block with an entry for each host, got "a list"`},
		{"upstreams: {a.example: 5}", "upstreams.a.example", `must be a block of rps, max_concurrent, timeout, slow_start, share_by, shared, cost, cost_per_minute, weights, learn_limits, hint_scope, hold_while_down, rpm, tpm, max_retries, require_2xx, max_concurrent_per_tenant, got "5"`},
		{"upstreams: {a: {rps: {b: 1}}}", "upstreams.a.rps", rps + `, got "a block"`},
		{"upstreams: {a: {timeout: 500ms}}", "upstreams.a.timeout", seconds + `, got "500ms"`},
		{"upstreams:\n  ? [a]\n  : {rps: 1}", "upstreams.", host},
		{"upstreams: {a: {rps: 1}, a: {rps: 2}}", "upstreams.a", `the name must be unique`},
		{
			"upstreams: {a.example: {rps: 1}, A.example: {rps: 2}}",
			"upstreams.a.example", `the name must be a different host from "A.example"`,
		},
		{"upstreams: {a.example: {rps: 1}, 'a.example.:443': {rps: 2}}", "upstreams.a.example.:443", `the name must be a different host from "a.example"`},
		{"upstreams: {'127.1:81': {rps: 1}, '[::ffff:127.0.0.1]:0081': {rps: 2}}", "upstreams.[::ffff:127.0.0.1]:0081", `the name must be a different host from "127.1:81"`},
		{"upstreams: {'a.example:65536': {rps: 1}}", "upstreams.a.example:65536", host},
		{"upstreams: {bücher.example: {rps: 1}}", "upstreams.bücher.example", host},
		{"defaults: {rps: 1}\n---\ndefaults: {rps: 2}", "", "line 2: a second document begins; remove the --- and merge the two"},
		{"defaults: {rps: 1}\n---\n[", "", "go-yaml load error in parser (while parsing a flow node) at L4.C1: did not find expected node content"},
		{"defaults: {max_concurrent: 1.5}", "defaults.max_concurrent", slots + `, got "1.5"`},
		{"defaults: {max_concurrent: 99999999999999999999}", "defaults.max_concurrent", slots + `, got "99999999999999999999"`},
		{"defaults: {slow_start: maybe}", "defaults.slow_start", `must be true or false, got "maybe"`},
		{"defaults: {shared: 3}", "defaults.shared", `must be true, false or region, got "3"`},
		{"upstreams: {a: {shared: all}}", "upstreams.a.shared", `must be true, false or region, got "all"`},
		{"webhooks: {shared: [true]}", "webhooks.shared", `must be true, false or region, got "a list"`},
		{"pools: {gpu: {rps: 0}}", "pools.gpu.rps", rps + `, got "0"`},
		{"pools: {gpu: {rps: fast}}", "pools.gpu.rps", rps + ` (or a rate such as 100/min), got "fast"`},
		{"pools: [gpu]", "pools", `must be a block with an entry for each pool, got "a list"`},
		{"shared: true", "shared", `the name must be one of defaults, upstreams (or targets), webhooks, routes, pools`},
		{"webhooks: {share_by: [use]}", "webhooks.share_by", `must be dispatch or use, got "a list"`},
		{"defaults: {hint_scope: user}", "defaults.hint_scope", `must be target or tenant, got "user"`},
		{"defaults: {hold_while_down: 2d}", "defaults.hold_while_down", `must be whole seconds from 0 to 86400, got "172800"`},
		{"webhooks: {hold_while_down: 2d}", "webhooks.hold_while_down", `must be whole seconds from 0 to 86400, got "172800"`},
		{"webhooks: {share_by: turns}", "webhooks.share_by", `must be dispatch or use, got "turns"`},
		{"defaults: {cost: tokens}", "defaults.cost", `must be job or llm_tokens, got "tokens"`},
		{"defaults: {cost_per_minute: -1}", "defaults.cost_per_minute", `must be 0 for no limit, or a number from 0.001 to 1000000000000, got "-1"`},
		{"defaults: {weights: [a]}", "defaults.weights", `must be a block with a number for each user, got "a list"`},
		{"upstreams: {a: {weights: {rps: 0}}}", "upstreams.a.weights.rps", `must be a number from 0.001 to 1000000, got "0"`},
		{"defaults: {weights: {cost: true}}", "defaults.weights.cost", `must be a number from 0.001 to 1000000, got "true"`},
		{"defaults: {weights: {a: 1, a: 2}}", "defaults.weights.a", `the name must be unique`},
		{"defaults: {learn_limits: 7}", "defaults.learn_limits", `must be true or false, got "7"`},
		{"webhooks: {learn_limits: true}", "webhooks", `tpm, cost, cost_per_minute, weights and learn_limits apply to targets only`},
		{"defaults: {max_retries: -2}", "defaults.max_retries", `must be a whole number from 0 to 100, or -1 for no limit, got "-2"`},
		{"pools: {a: {require_2xx: 200}}", "pools.a.require_2xx", `must be true or false, got "200"`},
		{"upstreams: {a: {max_concurrent_per_tenant: -1}}", "upstreams.a.max_concurrent_per_tenant", `must be a whole number from 1 to 65536, or 0 for no limit, got "-1"`},
		{"webhooks: {require_2xx: true}", "webhooks.require_2xx", onlyJobs + `, got "true"`},
		{"routes: {a: {url: 'http://a.test', max_retries: 9}}", "routes.a.max_retries", onlyJobs + `, got "9"`},
		{"defaults: {rps: 0}", "defaults.rps", rps + `, got "0"`},
		{"defaults: {rps: 1e-300}", "defaults.rps", rps + `, got "1e-300"`},
		{"defaults: {rps: -1}", "defaults.rps", rps + `, got "-1"`},
		{"defaults: {rps: .nan}", "defaults.rps", rps + `, got "NaN"`},
		{"defaults: {rps: .inf}", "defaults.rps", rps + `, got "+Inf"`},
		{"upstreams: {a: {max_concurrent: 0}}", "upstreams.a.max_concurrent", slots + `, got "0"`},
		{"webhooks: {timeout: -3}", "webhooks.timeout", seconds + `, got "-3"`},
		{"webhooks: {timeout: 9223372036854775807}", "webhooks.timeout", seconds + `, got "9223372036854775807"`},
		{"upstreams: {'*': {rps: 1}}", "upstreams.*", "the name must be a host; put the limits for all other hosts under defaults"},
		{"upstreams: {'': {rps: 1}}", "upstreams.", host},
		{"upstreams: {'a:b': {rps: 1}}", "upstreams.a:b", host},
		{"upstreams: {'u@a.example': {rps: 1}}", "upstreams.[redacted]@a.example", host},
	} {
		path := writeFile(t, tt.text)
		want := problemText(tt.where+" in "+path, tt.says)
		if tt.where == "" { // the file as a whole
			want = problemText("CONFIG_PATH: "+path, tt.says)
		}
		if got := problemsOf(t, "CONFIG_PATH="+path); len(got) != 1 || got[0].String() != want {
			t.Errorf("%q: got %q, want %q", tt.text, got, want)
		}
	}
}

func TestEveryProblemOfAFileIsListed(t *testing.T) {
	problems := problemsOf(t, "CONFIG_PATH="+writeFile(t, "defaults: {rsp: 1}\nwebhooks: {rps: fast, timeout: soon}\nupstreams: {a: {rps: 0}, a b: {}}"))
	if len(problems) != 5 {
		t.Errorf("got %v", problems)
	}
}

func TestTypedFilesEqualTheCleanOne(t *testing.T) {
	const path = "testdata/targets.yaml"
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
		"Windows-1252":   "# Gr\xf6\xdfe \x96 caf\xe9\n" + clean,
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
		c, warnings, err := node.FromEnv([]string{"CONFIG_PATH=" + path}, "host-1")
		if want := (node.Warning{Name: tt.where + " in " + path, Text: tt.says}); err != nil || len(warnings) != 1 || warnings[0] != want {
			t.Errorf("%q: warnings %q, error %v", tt.text, warnings, err)
		}
		if got := c.Targets.For("a.test").RPS; got != tt.rps {
			t.Errorf("%q: rps is %v, want %v", tt.text, got, tt.rps)
		}
	}
}

func TestDocumentedFileLoadsWithoutWarnings(t *testing.T) {
	page, err := os.ReadFile("../../../docs/reference/settings.md")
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
