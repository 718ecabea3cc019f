package node

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/settings"
)

func TestLimitsForAUserWithoutATokenGetAWarning(t *testing.T) {
	c := DefaultConfig()
	c.Auth.UserTokens = []string{"ada=first", "bob=second"}
	c.ConfigPath = filepath.Join(t.TempDir(), "aquifer.yaml")
	const file = `routes: {llm: {url: "http://gpu.test", users: {"*": {tpm: 1000}, ada: {tpm: 0}, bobb: {tpm: 500}}}}`
	if err := os.WriteFile(c.ConfigPath, []byte(file), 0o600); err != nil {
		t.Fatal(err)
	}
	var team, application settings.Report
	c.readFile(&team)
	if len(team.Warnings) != 1 || !strings.Contains(fmt.Sprint(team.Warnings), "routes.llm.users.bobb") {
		t.Errorf("got the warnings %v, want one for bobb", team.Warnings)
	}
	c.Auth.APITokens = []string{"third"}
	c.readFile(&application)
	if len(application.Warnings) != 0 {
		t.Errorf("got the warnings %v with an API token", application.Warnings)
	}
}
