package console_test

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestDropAndRedeliverWebhooks(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	id := n.submit(2, client.Submission{UserID: "ada", URL: "http://api.example.com/", WebhookURL: "http://127.0.0.1:1/", DelayMS: 3_600_000})
	n.expect("POST", "/jobs/cancel?all=true", `"webhooks_queued":2`)
	p := openConsole(n, "#/jobs?webhook=pending")
	p.press("#view button.danger")
	p.press("dialog button.danger")
	p.see("2 webhooks dropped on this node.")

	p.visit("#/jobs/" + id)
	p.see("Delivery")
	p.press("#view .heading button")
	p.keys("X-Hook: a:b\r")
	p.see("Queued the webhook.", "Drop webhook")
	n.expect("GET", "/jobs/"+id, `"X-Hook":"a:b"`)
	p.press("#view button.danger")
	p.press("dialog button.danger")
	p.see("Dropped the webhook.")

	p.visit("#/jobs?webhook=failed")
	p.act("Redeliver webhooks", "This affects 2 webhooks")
	p.confirm("2 webhooks queued on this node.")
}

func TestRedeliverToOneOfSeveralHosts(t *testing.T) {
	t.Parallel()
	const site = `routes: {chat: {url: "http://chat.example.com", listen: "` + siteAddress + `", anonymous: true, replay: true,
  login_path: /me, login_field: id, session_path: /ws, session_backend: none}}`
	file := filepath.Join(t.TempDir(), "site.yaml")
	check(t, os.WriteFile(file, []byte(site), 0o600))
	n := startNode(t, "CONFIG_PATH="+file)
	inbox := client.SessionName{Route: "chat", UserID: "7", ID: "inbox"}
	for _, host := range []string{"acme.example.com", "beta.example.com"} {
		at := inbox
		at.Host = host
		_, err := n.client.Append(t.Context(), at, "welcome", json.RawMessage("1"))
		check(t, err)
	}
	id := n.submit(1, client.Submission{UserID: "7", URL: "http://api.example.com/", WebhookURL: inbox.WebhookURL()})
	p := openConsole(n, "#/jobs/"+id)
	p.see("host_required")
	p.press("#view .heading button")
	p.see("Host of the session")
	p.keys("beta.example.com\r")
	p.see("Queued the webhook.")
	n.awaitCount(client.Query{Webhook: "delivered"}, 1)
	n.expect("GET", "/websocket/transcript?route=chat&user_id=7&session_id=inbox&host=beta.example.com", id)
	n.expect("GET", "/websocket/transcript?route=chat&user_id=7&session_id=inbox&host=acme.example.com", `"records":1`)
}
