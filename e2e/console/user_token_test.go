package console_test

import (
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestUserTokenShowsOnlyThatUser(t *testing.T) {
	t.Parallel()
	n := startNode(t, "AQUIFER_USER_TOKENS=ada=example-user-token")
	id := n.submit(1, client.Submission{UserID: "ada", URL: "http://api.example.com/own"})
	n.submit(1, client.Submission{UserID: "bob", URL: "http://api.example.com/private"})
	p := openConsole(n, "")
	p.see("Enter a token")
	p.keys("example-user-token\r")
	p.see("This page is not available", "got a user token")

	p.visit("#/jobs")
	if p.see("/own"); strings.Contains(p.text(), "/private") {
		t.Errorf("the page shows another user's job: %s", p.text())
	}
	p.visit("#/jobs/" + id)
	p.see(id)
	p.visit("#/users")
	p.see("No calls today")
	p.visit("#/websockets")
	p.see("No sessions")
}
