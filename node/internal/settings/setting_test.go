package settings

import (
	"math"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/queue/targets"
)

func TestFractionalSettings(t *testing.T) {
	var tree struct {
		Rate float64 `env:"RATE" envDefault:"2.5" unit:"connections/s" min:"0.001" max:"1000000"`
	}
	rate := Of(&tree)[0]
	read := func(value string) []Problem {
		var r Report
		Of(&tree).Read(map[string]string{"RATE": value}, &r)
		return r.Problems
	}
	for value, want := range map[string]string{"": "2.5", "0.5": "0.5", "30/min": "0.5", "1e6": "1000000", "9 connections/2s": "4.5"} {
		problems := read(value)
		if len(problems) > 0 || rate.violatedRule() != "" || rate.Text() != want {
			t.Errorf("%q is %s with problems %v, want %s", value, rate.Text(), problems, want)
		}
	}
	for _, value := range []string{"NaN", "Inf", "0,5", "5/0s", "5/", "5/fortnight", "5s", "90k/min", "1" + strings.Repeat("0", 400)} {
		if problems := read(value); len(problems) != 1 {
			t.Errorf("%q is accepted as %v", value, tree.Rate)
		}
	}
	for _, tree.Rate = range []float64{0, -1, 1e6 + 1, math.NaN()} {
		if got := rate.violatedRule(); got != "a number, 0.001 to 1000000" {
			t.Errorf("%v breaks the rule %q", tree.Rate, got)
		}
	}
}

func checkResolved(t *testing.T, what string, got targets.Target) {
	t.Helper()
	if !(got.RPS > 0 && got.RPS <= maxRPS) || got.MaxConcurrent < 1 || got.Timeout < 0 || got.Timeout > MaxTimeout {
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
		file := File{AttemptTimeout: time.Second}
		if r, err := file.parse([]byte(text)); err != nil || len(r.Problems) > 0 {
			return
		}
		for what, of := range map[string]targets.Targets{"target": file.Targets, "receiver": file.Webhooks} {
			checkResolved(t, what, of.Default)
			for host := range of.Hosts {
				checkResolved(t, what+" "+host, of.For(strings.ToUpper(host)))
			}
		}
	})
}
