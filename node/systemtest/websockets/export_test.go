package websockets_test

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

func get(s fixture.WSStage, address, token string) (status int, body string) {
	s.T.Helper()
	req, _ := http.NewRequestWithContext(s.T.Context(), http.MethodGet, address, http.NoBody)
	req.Header.Set("X-Aqueduct-Token", token)
	resp, err := s.Transport.RoundTrip(req)
	if err != nil {
		s.T.Fatal(err)
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text)
}

// listSessions pages through the list, and returns the sorted IDs and the members that the last page lacks.
func listSessions(s fixture.WSStage, base string) (ids, unreachable []string) {
	s.T.Helper()
	for cursor := ""; ; {
		var page struct {
			Sessions []struct {
				ID string `json:"session_id"`
			}
			Next        string `json:"next_cursor"`
			Unreachable []string
		}
		status, body := get(s, base+"/websocket/sessions?limit=2&cursor="+cursor, "")
		if err := json.Unmarshal([]byte(body), &page); err != nil || status != http.StatusOK || len(page.Sessions) > 2 {
			s.T.Fatalf("the list is %d %s", status, body)
		}
		for _, session := range page.Sessions {
			ids = append(ids, session.ID)
		}
		if cursor = page.Next; cursor == "" {
			return slices.Sorted(slices.Values(ids)), page.Unreachable
		}
	}
}

func TestAnyNodeListsAndExportsEverySession(t *testing.T) {
	runWSCluster(t, func(t *testing.T, entry, owner *nodetest.Node, s fixture.WSStage, remote string) {
		want := []string{"..", "a/b?c=%d&e", "one", remote, "three", "two", "é <b>"}
		for i, id := range want {
			client, backend := s.Open(entry.URL(), "session_id="+url.QueryEscape(id))
			backend.Event(fmt.Sprint("e", i))
			client.Expect(fmt.Sprint("event e", i))
		}
		for _, n := range []*nodetest.Node{entry, owner} {
			if got, unreachable := listSessions(s, n.URL()); !slices.Equal(got, want) || unreachable != nil {
				t.Errorf("%s lists %q and lacks %v, want %q", n.URL(), got, unreachable, want)
			}
			for i, id := range want {
				for _, query := range []string{"session_id=" + url.QueryEscape(id), "key=" + transcript.KeyOf(id).String()} {
					_, body := get(s, n.URL()+"/websocket/transcript?"+query, "")
					if !strings.Contains(body, fmt.Sprintf(`"message_id":"e%d"`, i)) || !strings.HasSuffix(body, `"more":false}`+"\n") {
						t.Errorf("%s exports %s as %s", n.URL(), query, body)
					}
				}
			}
			if status, body := get(s, n.URL()+"/websocket/transcript?session_id=unknown", ""); status != http.StatusNotFound {
				t.Errorf("an unknown session gets %d %s", status, body)
			}
		}
		owner.Kill(nodetest.ProcessDeath)
		if got, unreachable := listSessions(s, entry.URL()); len(got) == 0 || slices.Contains(got, remote) || !slices.Equal(unreachable, []string{"b"}) {
			t.Errorf("without b, the list has %q and lacks %v", got, unreachable)
		}
		if status, body := get(s, entry.URL()+"/websocket/transcript?session_id="+remote, ""); status != http.StatusBadGateway {
			t.Errorf("without b, its session gets %d %s", status, body)
		}
		owner.Start()
	})
}

func TestTranscriptsNeedTheAdminToken(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		const api, admin = "an-example-api-token", "an-example-admin-token"
		n, s := f.Node("a", func(c *node.Config) { c.Auth.APITokens, c.Auth.AdminTokens = []string{api}, []string{admin} }), fixture.NewWSStage(t, f)
		s.Open(n.URL(), "session_id=s", fixture.WSHeader("X-Aqueduct-Token", api))
		for _, path := range []string{"/websocket/sessions", "/websocket/transcript?session_id=s"} {
			for token, want := range map[string]int{"": 401, api: 403, admin: 200} {
				if status, body := get(s, n.URL()+path, token); status != want {
					t.Errorf("%s with the token %q: got %d %s, want %d", path, token, status, body, want)
				}
			}
		}
	})
}
