package settings_test

import (
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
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
	for host, want := range map[string]node.Target{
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
		want.Written = targets.Written{RPS: true, MaxConcurrent: want.MaxConcurrent > 1}
		want.HostWide.RPS, want.HostWide.MaxConcurrent = want.RPS != 3, want.MaxConcurrent > 1 // not those of the defaults
		if got := c.Targets.For(host); got != want {
			t.Errorf("target %s: got %+v, want %+v", host, got, want)
		}
	}
	for host, want := range map[string]node.Target{
		"api.example":   {RPS: 50, MaxConcurrent: 8, Timeout: 300 * time.Second},
		"hooks.example": {RPS: 3, MaxConcurrent: 8, Timeout: 7 * time.Second},
	} {
		want.Written = targets.Written{RPS: true, MaxConcurrent: true}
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

func TestPlainAutoIsNoWrittenNumber(t *testing.T) {
	c := mustConfig(t, "CONFIG_PATH="+writeFile(t, "upstreams: {a.example: {max_concurrent: auto}, b.example: {max_concurrent: auto up to 9}}"))
	if a, b := c.Targets.For("a.example").Written, c.Targets.For("b.example").Written; a != (targets.Written{}) || !b.MaxConcurrent {
		t.Errorf("got %+v and %+v", a, b)
	}
}

func TestTimeoutOfTheDefaultsBeatsTheVariable(t *testing.T) {
	c := mustConfig(t, "AQUIFER_ATTEMPT_TIMEOUT_SECONDS=7", "CONFIG_PATH="+writeFile(t, "defaults: {timeout: 9}"))
	if got := c.Targets.For("x").Timeout; got != 9*time.Second {
		t.Errorf("got %v", got)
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

func configOfFile(t *testing.T, file string) node.Config {
	t.Helper()
	c, _, err := node.FromEnv([]string{"CONFIG_PATH=" + writeFile(t, file)}, "host")
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func TestMeteringIsInheritedAndPrinted(t *testing.T) {
	c := configOfFile(t, `
defaults: {cost: llm_tokens, costPerMinute: 90000, weights: {a: "2", 42: 0.5}}
upstreams:
  inherits.example: {learn_limits: yes}
  plain.example: {cost: job, cost_per_minute: 0, weights: {}}
`)
	want := pace.Metering{CostPerMinute: 90_000, LLMTokens: true, LearnLimits: true, Weights: pace.NewWeights(map[string]float64{"a": 2, "42": 0.5})}
	if got := c.Targets.For("inherits.example").Metering; got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	for _, got := range []node.Target{c.Targets.For("plain.example"), c.Webhooks.Default, c.Webhooks.For("inherits.example")} {
		if got.Metering.Enabled() {
			t.Errorf("got %+v, want no metering", got)
		}
	}
	var printed strings.Builder
	const line = `share_by: dispatch, cost: llm_tokens, cost_per_minute: 90000, weights: {"42": 0.5, "a": 2}, learn_limits: true}`
	if err := c.Print(&printed); err != nil || !strings.Contains(printed.String(), line) {
		t.Errorf("got %v and no %s in\n%s", err, line, printed.String())
	}
}
