package console_test

import (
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
