package client_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

func TestSessionNameStaysTextInAWebhookURL(t *testing.T) {
	got := client.SessionName{ID: "/a b?route=x#", Route: "chat", UserID: "a&b"}.WebhookURL()
	if want := "session:%2Fa%20b%3Froute=x%23?route=chat&user_id=a%26b"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestSessionsFollowsPagesAndReportsMissingNodes(t *testing.T) {
	pages := map[string]string{
		"":  `{"sessions":[{"key":"a"}],"next_cursor":"a","unreachable":["n2"]}`,
		"a": `{"sessions":[{"key":"b"}],"unreachable":["n2"]}`,
	}
	c, err := client.New("http://node", client.InProcess(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		fmt.Fprint(w, pages[r.URL.Query().Get("cursor")])
	})))
	if err != nil {
		t.Fatal(err)
	}
	var keys strings.Builder
	for s, last := range c.Sessions(t.Context(), client.SessionQuery{}) {
		keys.WriteString(s.Key)
		err = last
	}
	if keys.String() != "ab" || !fault.Is(err, fault.Unavailable) || !strings.HasSuffix(err.Error(), "sessions of n2") {
		t.Errorf("listed %q, and ended with %v", &keys, err)
	}
}
