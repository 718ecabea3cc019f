package node

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

func TestSharedAccountWarnsUntilIsolationIsSet(t *testing.T) {
	for setting, want := range map[*bool]int{nil: 1, new(true): 0, new(false): 0} {
		route := Route{Backends: &[]Backend{{URL: "http://provider.test", APIKey: "secret"}}, IsolateUsers: setting}
		c := Config{Auth: AuthConfig{UserTokens: []string{"ada=token"}}, Routes: map[string]Route{"llm": route}}
		var r settings.Report
		if c.warnOfSharedAccounts(&r); len(r.Warnings) != want {
			t.Errorf("got the warnings %v, want %d", r.Warnings, want)
		}
	}
}
