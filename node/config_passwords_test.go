package node

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

// The test finds the settings by their names, so that it also covers a new one.
func TestNoSettingShowsThePasswordOfAURL(t *testing.T) {
	base := []string{
		"AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_SELF_ADDR=http://127.0.0.1:1", "AQUIFER_EGRESS_PROXY=true",
		"AQUIFER_REGION=ord", "AQUIFER_VALKEY_URL=redis://127.0.0.1",
	}
	for _, s := range settings.Of(new(Config)) {
		isAddress := func(word string) bool { return strings.Contains(s.Name, word) }
		words := []string{"URL", "ADDR", "PROXY", "ENDPOINT", "MEMBERS", "REGIONS", "UPSTREAM", "ORIGINS", "JOIN", "ALLOW", "DNS"}
		if !slices.ContainsFunc(words, isAddress) {
			continue
		}
		environ := slices.Clone(base)
		if provider, _, _ := strings.Cut(s.Tag.Get("provider"), ","); provider != "" {
			environ = append(environ, "AQUIFER_CLUSTER_PROVIDER="+provider)
		}
		passwords := []string{"kt4zq9w", "kt4/zq9w", "41/kt4zq9w=", "41?kt4=zq9w", "kt4#zq9w", "kt4@zq9w", "kt4%zq9w"}
		if s.Unit == "id=URL" || s.Unit == "region=URL" {
			passwords = append(passwords, "kt4,zq9w")
		}
		for _, start := range []string{"http://ada:", "redis://:", "redis://", "ws://ada:", "iad=http://ada:"} {
			for _, password := range passwords {
				setting := s.Name + "=" + start + password + "@host:1"
				c, warnings, err := FromEnv(append(environ, setting), "host-1")
				var shown strings.Builder
				fmt.Fprintln(&shown, warnings, err)
				if err == nil {
					_ = c.Print(&shown) // a Builder never fails
				}
				for line := range strings.Lines(shown.String()) {
					if strings.Contains(line, "kt4") || strings.Contains(line, "zq9w") {
						t.Errorf("%s: %s", setting, line)
					}
				}
			}
		}
	}
}
