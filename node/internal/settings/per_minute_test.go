package settings_test

import (
	"reflect"
	"strings"
	"testing"
)

func TestRPMAndTPMEqualTheKeysThatTheyStandFor(t *testing.T) {
	for _, file := range []string{
		"defaults: {LIMITS}", "upstreams: {a.example: {LIMITS}}", "targets: {a.example: {LIMITS}}", "pools: {gpu: {LIMITS}}",
		"routes: {a: {url: 'https://a.example', LIMITS}}", "routes: {a: {urls: ['https://a.example'], LIMITS}}",
		"defaults: {rps: 1, cost_per_minute: 5}\nupstreams: {a.example: {LIMITS}}",
	} {
		got := configOfFile(t, strings.Replace(file, "LIMITS", "RPM: 300, tpm: 90_000", 1)).Targets
		want := configOfFile(t, strings.Replace(file, "LIMITS", "rps: 5, cost: llm_tokens, cost_per_minute: 90000", 1)).Targets
		if !reflect.DeepEqual(got, want) {
			t.Errorf("%s: got %+v, want %+v", file, got, want)
		}
	}
}

func TestBadRPMAndTPM(t *testing.T) {
	for file, want := range map[string]string{
		"defaults: {rpm: 60, rps: 1}":             "rpm and rps set the same limit",
		"defaults: {tpm: 9, cost_per_minute: 9}":  "tpm and cost_per_minute set the same limit",
		"defaults: {tpm: 9, cost: job}":           "llm_tokens or unset, because tpm counts tokens",
		"defaults: {rpm: 0}":                      "from 0.06 to",
		"defaults: {rpm: .nan}":                   "from 0.06 to",
		"defaults: {rpm: many}":                   "from 0.06 to",
		"routes: {a: {url: 'http://a', tpm: -1}}": "routes.a.tpm",
		"webhooks: {tpm: 9}":                      "apply to targets only",
	} {
		if got := problemsOf(t, "CONFIG_PATH="+writeFile(t, file)); len(got) != 1 || !strings.Contains(got[0].String(), want) {
			t.Errorf("%s: got %q, want one problem with %q", file, got, want)
		}
	}
}
