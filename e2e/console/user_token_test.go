package console_test

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestUserTokenShowsOnlyThatUser(t *testing.T) {
	t.Parallel()
	n := startNode(t, "AQUIFER_USER_TOKENS=ada=example-user-token")
	id := n.submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/own"})
	n.submit(1, client.Submission{UserID: "bob", URL: "http://api.example.com/private"})
	p := openConsole(n, "")
	p.see("Enter a token")
	p.keys("example-user-token\r")
	if p.see("/own", "of this token's user"); strings.Contains(p.text(), "/private") {
		t.Errorf("the page shows another user's job: %s", p.text())
	}
	p.visit("#/user")
	if p.see("User ada", "/own"); strings.Contains(p.text(), "/private") {
		t.Errorf("the timeline shows another user's job: %s", p.text())
	}
	p.visit("#/user?user_id=bob")
	p.see("No user to show")
	p.visit("#/targets")
	p.see("This page is not available", "got a user token")
	p.visit("#/jobs/" + id)
	p.see(id)
	for _, user := range []string{"ada", "bob"} {
		n.submit(3, client.Submission{UserID: user, URL: "http://api.example.com/", DelayMS: 3_600_000})
	}
	p.visit("#/jobs")
	p.act("Cancel jobs", "This affects 3 jobs")
	p.confirm("3 jobs cancelled")
	p.visit("#/jobs?reason=cancelled")
	p.act("Redrive failed jobs", "This affects 3 jobs")
	p.confirm("3 jobs redriven")
	if got := n.count(client.Query{UserID: "bob", Status: job.Queued}); got != 3 {
		t.Errorf("another user has %d of 3 jobs left", got)
	}
	p.visit("#/users")
	p.see("No calls today")
	p.visit("#/websockets")
	p.see("No sessions")

	n.stop()
	p.press("#sign-out")
	p.see("Enter a token")
}
