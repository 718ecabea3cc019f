package runner

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestStatusShowsThePaceAndItsLimit(t *testing.T) {
	for want, b := range map[string]client.Bottleneck{
		"":                              {},
		"; 300/min, limited by --rps":   {Limit: "rps", RPS: 5},
		"; 0.6/min, limited by --tpm":   {Limit: "cost_per_minute", RPS: 0.01},
		"; limited by --max-concurrent": {Limit: "max_concurrent"},

		"; 30/min, limited by API quota (input tokens)": {Limit: "quota", RPS: 0.5, Quota: client.Quota{Name: "input_tokens"}},
	} {
		if got := (report{Waiting: 1, Bottleneck: b}).status(); got != "aquifer: 1 waiting, 0 in flight, 0 done"+want {
			t.Errorf("%+v: got %q, want the ending %q", b, got, want)
		}
	}
}
