package jobs_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/disk/purge/purgetest"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

func TestExpiredJobIsInNoBackupAndLeavesTheDisk(t *testing.T) {
	const token = "admin-token-0123456789"
	admin := map[string]string{"Authorization": "Bearer " + token}
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		apiKey, prompt := purgetest.Secret(), purgetest.Secret()
		body := `{"user_id": "ada", "idempotent_key": "a", "method": "POST", "url": "` + s.Target.URL("/") +
			`", "headers": {"X-Api-Key": "` + apiKey + `"}, "body": "` + prompt + `"}`
		if status, _, answer := s.Send(http.MethodPost, "/jobs", strings.NewReader(body), admin); status != http.StatusCreated {
			t.Fatal(status, answer)
		}
		for _, live := range []bool{true, false} { // the job expires in between, and no sweep runs
			status, _, archive := s.Send(http.MethodGet, "/backup", nil, admin)
			if status != http.StatusOK || strings.Contains(archive, apiKey) != live || strings.Contains(archive, prompt) != live {
				t.Errorf("status %d; want the secrets in the backup: %t", status, live)
			}
			<-time.After(3 * time.Second)
		}
		onDisk := func() int { return len(purgetest.Search(t, s.Node.Disk.FS(), "/", apiKey, prompt)) }
		before := onDisk()
		if <-time.After(70 * time.Second); before != 2 || onDisk() != 0 {
			t.Errorf("the disk had %d secrets and has %d, want 2 and 0", before, onDisk())
		}
	}, func(c *node.Config) { c.CompletedTTLSeconds, c.Auth.AdminTokens = 2, []string{token} })
}
