package web_test

import (
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/usage"
	"github.com/aquifer-fleet/aquifer/node/store/sqlitestore"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const siteWithUsers = `routes: {api: {url: "http://target.test", listen: ":3000", anonymous: true, user_header: Remote-User,
  trusted_proxies: [0.0.0.0/0], max_concurrent: 8, users: {"*": {tokens_per_day: 10}, ip-192.0.2.9: {max_concurrent: 1}}}}`

func askModelAtPort(s *fixture.Stage, headers ...string) *fixture.ViaCall {
	return s.StartCallTo("POST", "http://"+s.RoutePort()+"/v1/chat/completions", strings.NewReader(`{"model":"small"}`), headers...)
}

func TestVisitorsShareAUsageRow(t *testing.T) {
	fixture.PlayFile(t, siteWithUsers, func(t *testing.T, s *fixture.Stage) {
		for _, address := range []string{"192.0.2.1", "192.0.2.2", "2001:db8::1", "192.0.2.9"} {
			s.CallPort("GET", "/", "X-Forwarded-For", address).Want(t, 200, "")
		}
		s.CallPort("GET", "/", "Remote-User", "ip-man").Want(t, 200, "")
		s.Target.Reply(fixture.TenTokens())
		askModelAtPort(s, "X-Forwarded-For", "192.0.2.3").Want(t, 200, "")
		time.Sleep(time.Second)

		report, err := s.Node.Client().Usage(t.Context(), client.UsageQuery{})
		calls := make(map[string]int64)
		for _, row := range report.Usage {
			calls[row.UserID] += row.Calls
		}
		if want := map[string]int64{"(visitors)": 3, "ip-192.0.2.9": 1, "ip-man": 1, "ip-192.0.2.3": 1}; err != nil || !maps.Equal(calls, want) {
			t.Errorf("got %v and %v, want %v", calls, err, want)
		}
		s.StartViaRequest("GET", "/traffic", "").Want(t, 200, `"ip-192.0.2.2"`)
		if log := strings.Join(s.Node.Log(), "\n"); !strings.Contains(log, "user_id=ip-192.0.2.2") {
			t.Errorf("the call log lacks a visitor:\n%s", log)
		}
	}, func(c *node.Config) { c.LogCalls = true })
}

// storeUsers adds today's rows of n users to an SQLite store.
func storeUsers(t *testing.T, path string, n int) {
	logger := slog.New(slog.DiscardHandler)
	db, err := sqlitestore.Open(t.Context(), sqlitestore.Options{Path: path, Logger: logger})
	if err != nil {
		t.Fatal(err)
	}
	ledger, err := usage.Open(t.Context(), db, logger, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	for i := range n {
		ledger.Add(usage.Key{User: fmt.Sprint("user-", i), Route: "api"}, usage.Counts{Calls: 1}, time.Now())
	}
	if err := errors.Join(ledger.Save(t.Context(), time.Now()), db.Close()); err != nil {
		t.Fatal(err)
	}
}

func TestDailyLimitAppliesAfterManyOtherUsers(t *testing.T) {
	db, file := filepath.Join(t.TempDir(), "aquifer.db"), filepath.Join(t.TempDir(), "aquifer.yaml")
	fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
		s.Node.Stop()
		storeUsers(t, db, 20_000)
		s.Node.Start()
		s.LoadYAML(file, siteWithUsers)
		s.CallPort("GET", "/", "Remote-User", "bob").Want(t, 200, "")
		time.Sleep(time.Second)
		s.StartViaRequest("GET", "/usage?user_id=(other)", "").Want(t, 200, `"calls":1`)
		s.Target.Reply(fixture.TenTokens())
		askModelAtPort(s, "Remote-User", "ada").Want(t, 200, "")
		time.Sleep(time.Second)
		askModelAtPort(s, "Remote-User", "ada").Want(t, 429, "tokens_per_day")
	}, func(c *node.Config) { c.StoreBackend, c.DBPath, c.ConfigPath = "sqlite", db, file })
}
