package console_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestOutageIsShown(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	target := httptest.NewServer(http.HandlerFunc(serveTarget))
	defer target.Close()
	_, err := n.client.LimitTarget(t.Context(), target.Listener.Addr().String(), client.TargetLimits{RPS: new(20.0)})
	check(t, err)
	s := client.Submission{UserID: "ada", URL: target.URL}
	p := openConsole(n, "#/jobs/"+n.submit(1, s))
	p.see("completed")

	target.Close()
	p.visit("#/jobs/" + n.submit(20, s))
	p.see("The target is down")
	p.visit("#/")
	p.see("Down:", target.URL+" has been down since", "begin to fail at")
	p.press(".notice .actions button")
	p.see("Paused " + target.Listener.Addr().String())
	p.see("Notice:", "Resume it")
	p.waitFor(`!document.body.innerText.includes("Pause it")`)
	p.press(".notice .actions a")
	p.see("The jobs and calls", "20 jobs")
}

func TestAReceiverThatIsDownCannotBePaused(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	receiver := httptest.NewServer(http.HandlerFunc(serveTarget))
	defer receiver.Close()
	s := client.Submission{UserID: "ada", URL: "http://api.example.com/", WebhookURL: receiver.URL}
	p := openConsole(n, "#/jobs/"+n.submit(1, s))
	p.see("delivered")

	receiver.Close()
	n.submit(10, s)
	p.visit("#/")
	if p.see("Down:", "10 webhooks", "Show its webhooks"); strings.Contains(p.text(), "Pause it") {
		t.Errorf("the page offers a pause, which holds back no webhook:\n%s", p.text())
	}
}

func TestRejectedWebhooksAreANotice(t *testing.T) {
	t.Parallel()
	n := startNode(t)
	n.submit(3, client.Submission{
		UserID: "ada", URL: "http://api.example.com/", WebhookURL: "http://app.example.com/unauthorized",
	})
	p := openConsole(n, "")
	p.see("Notice: Webhooks to app.example.com were rejected")
	p.press(".notice .actions a")
	p.see("3 jobs")
	p.act("Redeliver webhooks", "This affects 3 webhooks")
	p.focus("dialog [name=header]")
	p.keys("X-Hook: new\r")
	p.see("3 webhooks queued")
}

// A member that refuses connections has stopped, and gets the pause when it starts. This one may still be running.
func TestPauseNamesAMemberThatIsUnreachable(t *testing.T) {
	t.Parallel()
	down := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	t.Cleanup(down.Close)
	n := startNode(t, "AQUIFER_PEER_SECRET=a secret of all the nodes", "AQUIFER_CLUSTER_ENABLED=true", "AQUIFER_CLUSTER_SELF_ID=node-a",
		"AQUIFER_CLUSTER_SELF_ADDR=SELF", "AQUIFER_CLUSTER_MEMBERS=node-a=SELF,node-b="+down.URL)
	_, err := n.client.LimitTarget(t.Context(), "search.example.com", client.TargetLimits{RPS: new(20.0)})
	check(t, err)
	p := openConsole(n, "#/targets")
	p.see("search.example.com")
	p.press(`[aria-label="Pause search.example.com"]`)
	p.see("node-b did not confirm it")
}
