package console_test

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const limitedUsers = `
routes:
  llm:
    url: "http://models.example.com"
    learn_limits: false
    users:
      "*": {max_concurrent: 3, tokens_per_day: 2000000}
`

// completeAs calls a model through the route llm for a user. prefer is the value of the Prefer header.
func (n *testNode) completeAs(user, prefer string) {
	n.t.Helper()
	req, err := http.NewRequest(http.MethodPost, n.url+"/via/llm/v1/chat/completions", strings.NewReader(`{"model": "large"}`))
	check(n.t, err)
	req.Header = http.Header{"X-Aqueduct-User-Id": {user}, "Prefer": {prefer}}
	resp, err := http.DefaultClient.Do(req)
	check(n.t, err)
	defer resp.Body.Close()
	_, _ = io.Copy(io.Discard, resp.Body)
}

func TestUsersPageShowsWhoUsedTheMostAndWhoWaits(t *testing.T) {
	t.Parallel()
	config := filepath.Join(t.TempDir(), "users.yaml")
	check(t, os.WriteFile(config, []byte(limitedUsers), 0o600))
	n := startNode(t, "CONFIG_PATH="+config)
	p := openConsole(n, "#/users")
	p.see("No calls today")
	for _, user := range []string{"ada", "bob", "bob"} {
		n.completeAs(user, "")
	}
	n.expect("POST", "/targets/models.example.com/pause", "paused")
	n.completeAs("ada", "respond-async")
	p.inspect("users", "#/users", "67% of all tokens", "3 at a time, 2M tokens/day", "84 used today", "paused", "Time to first token")
	p.waitFor(fmt.Sprintf(`%s.startsWith("bob") && %s.startsWith("1")`, tile("Used the most today"), tile("Waiting now")))
	p.waitFor(`/s\s*\d+% of all/.test(document.querySelector('tr[data-key="bob"]').textContent)`) // the backend time
	p.visit("#/users?days=7")
	p.waitFor(`document.querySelector('[aria-label="Tokens per day: Input 90, Output 36"]')`)

	p.press(`tr[data-key="ada"] a`)
	p.inspect("user-with-calls", "#/user?user_id=ada", "Limits and calls now", "Usage by day", "waiting", "paused")
	p.press(`[data-key=Timeline] header a`)
	p.see("2 jobs", "waiting", "paused")
	p.visit("#/jobs?min_seconds=3600")
	p.see("No job matches")
}
