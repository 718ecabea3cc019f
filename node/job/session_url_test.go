package job

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/sitesession"
)

func decodeTo(webhook string) (*Request, error) {
	body := fmt.Sprintf(`{"user_id":"ada","idempotent_key":"k","method":"GET","url":"http://a.test","webhook_url":%q}`, webhook)
	return Decode([]byte(body), Hints{}, Rules{WebhookDomains: []string{"example.com"}})
}

func TestWebhookURLNamesASession(t *testing.T) {
	for webhook, want := range map[string]sitesession.Address{
		"session:chat-42":                     {Name: "chat-42"},
		"session:a%3Fb/c?user_id=bob%2B1":     {Name: "a?b/c", User: "bob+1"},
		"session:42?route=chat&host=one.test": {Name: "42", User: "ada", Route: "chat", Host: "one.test"},
	} {
		r, err := decodeTo(webhook)
		if err != nil || !r.ToSession() || r.Session() != want || r.ShownWebhookURL() != webhook {
			t.Fatalf("%s: got %+v and %v", webhook, r, err)
		}
		// v0.12.0 must take the stored form from a peer, but neither from a client nor as a place to send to.
		_, unsendable := url.Parse(r.WebhookURL)
		if _, forged := decodeTo(r.WebhookURL); unsendable == nil || forged == nil ||
			!strings.HasPrefix(TargetOf(r.WebhookURL), "http://") || (Lane{Target: TargetOf(r.WebhookURL)}).Host() != SessionReceiver {
			t.Errorf("%s: the stored form %s gives %v and %v", webhook, r.WebhookURL, unsendable, forged)
		}
	}
	for _, webhook := range []string{"session://chat", "session:a?rout=chat", "session:a?route=", "session:100%"} {
		if _, err := decodeTo(webhook); err == nil || !strings.Contains(err.Error(), webhook) {
			t.Errorf("%s: got %v", webhook, err)
		}
	}
}
