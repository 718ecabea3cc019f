package node

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/pace"
)

func configOfFile(t *testing.T, file string) Config {
	t.Helper()
	c, _, err := FromEnv([]string{"CONFIG_PATH=" + writeFile(t, file)}, "host")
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
	for _, got := range []Target{c.Targets.For("plain.example"), c.Webhooks.Default, c.Webhooks.For("inherits.example")} {
		if got.Metering.Enabled() {
			t.Errorf("got %+v, want no metering", got)
		}
	}
	var printed strings.Builder
	const line = `shared: false, cost: llm_tokens, cost_per_minute: 90000, weights: {"42": 0.5, "a": 2}, learn_limits: true}`
	if err := c.Print(&printed); err != nil || !strings.Contains(printed.String(), line) {
		t.Errorf("got %v and no %s in\n%s", err, line, printed.String())
	}
}

func TestRouteLearnsAndRampsUnlessTheFileSaysOtherwise(t *testing.T) {
	for file, want := range map[string]Target{
		``:                                   {RPS: 10_000, MaxConcurrent: 4096, Metering: pace.Metering{LearnLimits: true, StartRPS: 10}},
		`defaults: {learn_limits: false}`:    {RPS: 10_000, MaxConcurrent: 4096, Metering: pace.Metering{StartRPS: 10}},
		`defaults: {hint_scope: Tenant}`:     {RPS: 10_000, MaxConcurrent: 4096, TenantHints: true, Metering: pace.Metering{LearnLimits: true, StartRPS: 10}},
		`defaults: {max_concurrent: 7}`:      {RPS: 2, MaxConcurrent: 7, Metering: pace.Metering{LearnLimits: true}},
		`upstreams: {"*.example": {rps: 5}}`: {RPS: 5, MaxConcurrent: 1, Metering: pace.Metering{LearnLimits: true}},
	} {
		got := configOfFile(t, "routes: {r: {url: 'https://api.example/v1'}}\n"+file).Targets.For("api.example")
		if got.Timeout = 0; got != want {
			t.Errorf("%s: got %+v, want %+v", file, got, want)
		}
	}
}
