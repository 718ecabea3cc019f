package node

import (
	"errors"
	"strings"
	"testing"
	"time"
)

func TestTargets(t *testing.T) {
	c := mustConfig(t, "AQUIFER_ATTEMPT_TIMEOUT_SECONDS=7", "CONFIG_PATH="+writeFile(t, `
defaults: {rps: 3}
upstreams:
  API.example: {rps: 50, max_concurrent: 20, timeout: 300}
  localhost:9000: {timeout: 0}
  "[0::1]:9000": {max_concurrent: 5}
  secure.example.:443: {rps: 7}
  "127.1:08080": {rps: 8}
  empty.example:
webhooks: {max_concurrent: 8}
`))
	for host, want := range map[string]Target{
		"api.example":      {RPS: 50, MaxConcurrent: 20, Timeout: 300 * time.Second},
		"API.EXAMPLE":      {RPS: 50, MaxConcurrent: 20, Timeout: 300 * time.Second},
		"localhost:9000":   {RPS: 3, MaxConcurrent: 1},
		"[::1]:9000":       {RPS: 3, MaxConcurrent: 5, Timeout: 7 * time.Second},
		"empty.example":    {RPS: 3, MaxConcurrent: 1, Timeout: 7 * time.Second},
		"[::1]:09000":      {RPS: 3, MaxConcurrent: 5, Timeout: 7 * time.Second},
		"api.example:443":  {RPS: 50, MaxConcurrent: 20, Timeout: 300 * time.Second},
		"Api.Example.:080": {RPS: 50, MaxConcurrent: 20, Timeout: 300 * time.Second},
		"api.example:8080": {RPS: 3, MaxConcurrent: 1, Timeout: 7 * time.Second},
		"secure.example":   {RPS: 7, MaxConcurrent: 1, Timeout: 7 * time.Second},
		"0x7f000001:8080":  {RPS: 8, MaxConcurrent: 1, Timeout: 7 * time.Second},
		"elsewhere.test:1": {RPS: 3, MaxConcurrent: 1, Timeout: 7 * time.Second},
	} {
		if got := c.Targets.For(host); got != want {
			t.Errorf("target %s: got %+v, want %+v", host, got, want)
		}
	}
	for host, want := range map[string]Target{
		"api.example":   {RPS: 50, MaxConcurrent: 8, Timeout: 300 * time.Second},
		"hooks.example": {RPS: 3, MaxConcurrent: 8, Timeout: 7 * time.Second},
	} {
		if got := c.Webhooks.For(host); got != want {
			t.Errorf("receiver %s: got %+v, want %+v", host, got, want)
		}
	}
}

// The shared flag is inherited like a block's other values.
func TestSharedTargets(t *testing.T) {
	c := mustConfig(t, "CONFIG_PATH="+writeFile(t, `
defaults: {shared: true}
upstreams:
  own.example: {shared: false}
  open.example: {rps: 9}
`))
	for host, want := range map[string]bool{"own.example": false, "open.example": true, "any.example": true} {
		if target, receiver := c.Targets.For(host).Shared, c.Webhooks.For(host).Shared; target != want || receiver != want {
			t.Errorf("%s: target %v, receiver %v, want %v", host, target, receiver, want)
		}
	}
	c = mustConfig(t, "CONFIG_PATH="+writeFile(t, "upstreams: {a.example: {shared: true}}\nwebhooks: {shared: false}"))
	if !c.Targets.For("a.example").Shared || c.Targets.For("b.example").Shared || c.Webhooks.For("a.example").Shared {
		t.Errorf("got %+v and %+v", c.Targets, c.Webhooks)
	}
	c = mustConfig(t, "CONFIG_PATH="+writeFile(t, "webhooks: {shared: true}"))
	if c.Targets.For("a.example").Shared || !c.Webhooks.For("a.example").Shared {
		t.Errorf("got %+v and %+v", c.Targets, c.Webhooks)
	}
}

func TestTimeoutOfTheDefaultsBeatsTheVariable(t *testing.T) {
	c := mustConfig(t, "AQUIFER_ATTEMPT_TIMEOUT_SECONDS=7", "CONFIG_PATH="+writeFile(t, "defaults: {timeout: 9}"))
	if got := c.Targets.For("x").Timeout; got != 9*time.Second {
		t.Errorf("got %v", got)
	}
}

func TestEmptyFiles(t *testing.T) {
	for _, text := range []string{"", "\n", "# nothing\n", "---\n", "null", "{}", "defaults:\nupstreams:\nwebhooks:\n"} {
		if c := mustConfig(t, "CONFIG_PATH="+writeFile(t, text)); c.Targets.For("x").RPS != 2 {
			t.Errorf("%q: got %+v", text, c.Targets)
		}
	}
}

func TestBrokenFiles(t *testing.T) {
	const (
		rps, slots = "must be a number from 0.001 to 1000000000", "must be a whole number, 1 to 65536"
		seconds    = "must be whole seconds from 0 to 86400"
		host       = `the name must be a host, host:port, URL or wildcard such as "*.example.com", in ASCII and without credentials`
	)
	for _, tt := range []struct{ text, where, says string }{
		{"defaults: [", "", "go-yaml load error in parser (while parsing a flow node) at L2.C1: did not find expected node content"},
		{"- rps: 1", "line 1", `must be a block of defaults, upstreams and webhooks, got "a list"`},
		{"default: {rps: 1}", "default", `the name must be one of defaults, upstreams (or targets), webhooks, routes, pools`},
		{"defaults:\n  rsp: 1", "defaults.rsp", `the name must be one of rps, max_concurrent, timeout, slow_start, share_by, shared, cost, cost_per_minute, weights, learn_limits, hint_scope`},
		{"webhooks: {rps: fast}", "webhooks.rps", rps + ` (or a rate such as 100/min), got "fast"`},
		{"webhooks: {rps: 1.000/min}", "webhooks.rps", rps + ` (three digits after a separator are ambiguous: write 1500 or 1.5), got "1.000/min"`},
		{"webhooks: {rps: 900 tokens/min}", "webhooks.rps", rps + ` (or a rate such as 100/min), got "900 tokens/min"`},
		{"webhooks:\n  rps: 0,5", "webhooks.rps", rps + ` (write no thousands separator, and a point for a fraction), got "0,5"`},
		{"webhooks: {rps: “5”}", "webhooks.rps", rps + ` (remove the typographic quotes), got "“5”"`},
		{"defaults:\n  rps:5", "defaults", `must be a block of rps, max_concurrent, timeout, slow_start, share_by, shared, cost, cost_per_minute, weights, learn_limits, hint_scope (write a colon and a space after each name), got "rps:5"`},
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
		{"upstreams: {a.example: 5}", "upstreams.a.example", `must be a block of rps, max_concurrent, timeout, slow_start, share_by, shared, cost, cost_per_minute, weights, learn_limits, hint_scope, got "5"`},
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
		{"defaults: {shared: 3}", "defaults.shared", `must be true or false, got "3"`},
		{"upstreams: {a: {shared: all}}", "upstreams.a.shared", `must be true or false, got "all"`},
		{"webhooks: {shared: [true]}", "webhooks.shared", `must be true or false, got "a list"`},
		{"pools: {gpu: {rps: 0}}", "pools.gpu.rps", rps + `, got "0"`},
		{"pools: {gpu: {rps: fast}}", "pools.gpu.rps", rps + ` (or a rate such as 100/min), got "fast"`},
		{"pools: [gpu]", "pools", `must be a block with an entry for each pool, got "a list"`},
		{"shared: true", "shared", `the name must be one of defaults, upstreams (or targets), webhooks, routes, pools`},
		{"webhooks: {share_by: [use]}", "webhooks.share_by", `must be dispatch or use, got "a list"`},
		{"defaults: {hint_scope: user}", "defaults.hint_scope", `must be target or tenant, got "user"`},
		{"webhooks: {share_by: turns}", "webhooks.share_by", `must be dispatch or use, got "turns"`},
		{"defaults: {cost: tokens}", "defaults.cost", `must be job or llm_tokens, got "tokens"`},
		{"defaults: {cost_per_minute: -1}", "defaults.cost_per_minute", `must be 0 for no limit, or a number from 0.001 to 1000000000000, got "-1"`},
		{"defaults: {weights: [a]}", "defaults.weights", `must be a block with a number for each user, got "a list"`},
		{"upstreams: {a: {weights: {rps: 0}}}", "upstreams.a.weights.rps", `must be a number from 0.001 to 1000000, got "0"`},
		{"defaults: {weights: {cost: true}}", "defaults.weights.cost", `must be a number from 0.001 to 1000000, got "true"`},
		{"defaults: {weights: {a: 1, a: 2}}", "defaults.weights.a", `the name must be unique`},
		{"defaults: {learn_limits: 7}", "defaults.learn_limits", `must be true or false, got "7"`},
		{"webhooks: {learn_limits: true}", "webhooks", `cost, cost_per_minute, weights and learn_limits apply to targets only`},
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

func checkTarget(t *testing.T, what string, got Target) {
	t.Helper()
	if !(got.RPS > 0 && got.RPS <= maxRPS) || got.MaxConcurrent < 1 || got.Timeout < 0 || got.Timeout > maxTimeout {
		t.Errorf("%s is %+v", what, got)
	}
}

// FuzzTargetsFile checks that any file is either rejected or yields valid limits.
func FuzzTargetsFile(f *testing.F) {
	f.Add("defaults: {rps: 2, max_concurrent: 1, timeout: 120}\nupstreams: {a:1: {rps: 3}}\nwebhooks: {rps: .5}")
	f.Add("defaults: &a {rps: 1e3}\nwebhooks: *a")
	f.Add("Targets: {'https://*.a.example/v1': {RPS: 100/min, timeout: 1m30s, shared: ON}}\n---\n")
	f.Add("upstreams: {<<: {a: {rps: 1}}}")
	f.Add("defaults: {rps: .nan}\n---\n")
	f.Fuzz(func(t *testing.T, text string) {
		file, problems, err := decodeTargets([]byte(text))
		if err != nil || len(problems) > 0 || len(file.problems()) > 0 {
			return
		}
		for what, of := range map[string]Targets{"target": first(file.resolve(time.Second)), "receiver": second(file.resolve(time.Second))} {
			checkTarget(t, what, of.Default)
			for host := range of.Hosts {
				checkTarget(t, what+" "+host, of.For(strings.ToUpper(host)))
			}
		}
	})
}

func first[A, B any](a A, _ B) A  { return a }
func second[A, B any](_ A, b B) B { return b }

// FuzzFromEnv checks that any value of a variable yields a valid configuration or a *ConfigError.
func FuzzFromEnv(f *testing.F) {
	for _, s := range new(Config).settings() {
		f.Add(s.name, s.fallback)
	}
	f.Add("AQUIFER_EGRESS_ALLOW", "10.0.0.0/8,::1,%")
	f.Fuzz(func(t *testing.T, name, value string) {
		if name == "CONFIG_PATH" {
			t.Skip("a fuzzer must not open what it likes")
		}
		c, _, err := FromEnv([]string{name + "=" + value}, "h")
		var bad *ConfigError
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
		"#   defaults: {rps: 2, max_concurrent: 1, timeout: 120, slow_start: false, share_by: dispatch, shared: false}\n",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("%q is not in\n%s", want, &out)
		}
	}
}
