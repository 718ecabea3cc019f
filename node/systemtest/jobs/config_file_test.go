package jobs_test

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestWildcardAndURLEntriesPaceJobs(t *testing.T) {
	path := filepath.Join(t.TempDir(), "targets.yaml")
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for _, tt := range []struct {
			file string
			gap  time.Duration
		}{
			{`targets: {"*.test": {rps: 6/min}}`, 10 * time.Second},
			{`targets: {"*.test": {rps: 6/min}, "http://target.test/": {rps: 12/min}}`, 5 * time.Second},
			{`targets: {"*.target.test": {rps: 6/min}}`, 500 * time.Millisecond},
		} {
			s.LoadYAML(path, tt.file)
			first, second := s.Submit(), s.Submit()
			gap := time.Duration(s.Ended(second).Attempts[0].StartedAt-s.Ended(first).Attempts[0].StartedAt) * time.Millisecond
			if (gap - tt.gap).Abs() > tt.gap/10 {
				t.Errorf("%s: attempts are %v apart, want %v", tt.file, gap, tt.gap)
			}
			if got := s.TargetView().RPS.Configured; got != 1/tt.gap.Seconds() {
				t.Errorf("%s: GET /targets shows rps %v", tt.file, got)
			}
			time.Sleep(time.Minute)
		}
	}, func(c *node.Config) { c.ConfigPath = path })
}

func TestEntryForAnotherPortWarnsOnce(t *testing.T) {
	path := filepath.Join(t.TempDir(), "targets.yaml")
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		for _, tt := range []struct {
			file, warning string
			total         int
		}{
			{`targets: {"other.test:8080": {}}`, "", 0},
			{`targets: {"target.test:8080": {}, "*.test": {}}`, "", 0},
			{`targets: {"target.test:8080": {}}`, "host=target.test entries=[target.test:8080]", 1},
			{`targets: {"*.test:8080": {}}`, "host=target.test entries=[*.test:8080]", 2},
			{`defaults: {rps: 010}`, "octal", 3},
		} {
			s.LoadYAML(path, tt.file)
			s.Settled(s.Submit())
			s.Settled(s.Submit())
			var warnings []string
			for _, line := range s.Node.Log() {
				if strings.Contains(line, "WARN") && !strings.Contains(line, "open to other machines") {
					warnings = append(warnings, line)
				}
			}
			if len(warnings) != tt.total || tt.total > 0 && !strings.Contains(warnings[tt.total-1], tt.warning) {
				t.Errorf("%s: warnings %q, want %d that end with %q", tt.file, warnings, tt.total, tt.warning)
			}
		}
	}, func(c *node.Config) { c.ConfigPath = path })
}
