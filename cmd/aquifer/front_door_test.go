package main

import (
	"bufio"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// The example front door passes a signed event through a node to the handler, unchanged and once.
func TestFrontDoorQueuesOnlyVerifiedEvents(t *testing.T) {
	const secret, token = "secret of the hook", "token-of-the-front-door"
	events := make(chan string, 10)
	handler := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		events <- r.Header.Get("X-Github-Delivery") + " " + string(body)
	}))
	t.Cleanup(handler.Close)
	c := serve(t, "AQUIFER_API_TOKENS="+token)
	door := startFrontDoor(t, "GITHUB_WEBHOOK_SECRET="+secret, "HANDLER_URL="+handler.URL, "AQUIFER_SERVER="+c.url, "AQUIFER_TOKEN="+token)

	const body = `{"action" : "opened",  "title":"é"}`
	post := func(id, key string, want int) {
		t.Helper()
		if status := postEvent(t, door, id, key, body); status != want {
			t.Fatalf("delivery %s: status %d, want %d", id, status, want)
		}
	}
	post("forged", "another secret", http.StatusUnauthorized)
	post("first", secret, http.StatusAccepted)
	post("first", secret, http.StatusAccepted)
	post("second", secret, http.StatusAccepted)
	for _, id := range []string{"first", "second"} {
		if got := <-events; got != id+" "+body {
			t.Errorf("the handler got %q, want delivery %s", got, id)
		}
	}

	c.signal(syscall.SIGTERM)
	c.wait()
	post("third", secret, http.StatusServiceUnavailable)
}

func TestFrontDoorOrdersByRepository(t *testing.T) {
	const secret, event = "secret of the hook", `{"repository": {"id": 42, "name": "é & +"}}`
	handler := httptest.NewServer(http.NotFoundHandler())
	t.Cleanup(handler.Close)
	c := serve(t)
	door := startFrontDoor(t, "GITHUB_WEBHOOK_SECRET="+secret, "HANDLER_URL="+handler.URL, "AQUIFER_SERVER="+c.url)
	postEvent(t, door, "json", secret, event)
	postEvent(t, door, "form", secret, "payload="+url.QueryEscape(event))
	postEvent(t, door, "none", secret, `{"repository": null}`)

	node, err := client.New(c.url, http.DefaultTransport)
	if err != nil {
		t.Fatal(err)
	}
	got := map[string]string{}
	for j, err := range node.List(t.Context(), client.Query{UserID: "github"}) {
		if err != nil {
			t.Fatal(err)
		}
		got[j.IdempotentKey] = j.OrderKey
	}
	if want := map[string]string{"json": "42", "form": "42", "none": ""}; !maps.Equal(got, want) {
		t.Errorf("the order keys are %q, want %q", got, want)
	}
}

// postEvent sends a signed event to the front door and returns the status.
func postEvent(t *testing.T, door, id, secret, body string) int {
	t.Helper()
	mac := hmac.New(sha256.New, []byte(secret))
	mac.Write([]byte(body))
	header := http.Header{"X-Github-Delivery": {id}, "X-Hub-Signature-256": {"sha256=" + hex.EncodeToString(mac.Sum(nil))}}
	return statusOfRequest(t, http.MethodPost, door, body, header)
}

// startFrontDoor runs deploy/webhooks/github.py and returns its URL.
func startFrontDoor(t *testing.T, env ...string) string {
	t.Helper()
	if _, err := exec.LookPath("python3"); err != nil {
		t.Skip("the front door is a Python program; make deps installs Python")
	}
	cmd := exec.CommandContext(t.Context(), "python3", "../../deploy/webhooks/github.py")
	cmd.Env = append(append(cmd.Environ(), "PORT=0", "no_proxy=127.0.0.1"), env...)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cmd.Wait() }) // the test's context has killed the process
	line, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return strings.TrimSpace(strings.TrimPrefix(line, "listening on "))
}
