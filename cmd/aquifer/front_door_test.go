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
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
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
	for j, err := range node.List(t.Context(), client.Query{}) {
		if err != nil {
			t.Fatal(err)
		}
		got[j.IdempotentKey] = j.UserID + " " + j.OrderKey
	}
	if want := map[string]string{"json": "github-42 42", "form": "github-42 42", "none": "github "}; !maps.Equal(got, want) {
		t.Errorf("the users and order keys are %q, want %q", got, want)
	}
}

// The events share an order key, so each request shows that the previous event has finished.
func TestWebhookRecipeRetriesAnEventUntilItIsAcceptedOrRejected(t *testing.T) {
	const secret, event = "secret of the hook", `{"repository": {"id": 42}}`
	requests := make(chan string, 10)
	handler := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		request := r.Header.Get("X-Github-Delivery") + " " + r.Header.Get("X-Aqueduct-Attempt")
		requests <- request
		switch request {
		case "deployed 1":
			w.WriteHeader(http.StatusNotFound)
		case "invalid 1":
			w.Header().Set("X-Aqueduct-No-Retry", "true")
			w.WriteHeader(http.StatusBadRequest)
		}
	}))
	t.Cleanup(handler.Close)
	config := filepath.Join(t.TempDir(), "aquifer.yaml")
	text := strings.ReplaceAll(readFile(t, webhookRecipe+"aquifer.yaml"), "app.example.com", handler.URL)
	if err := os.WriteFile(config, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	c := serve(t, append(webhookRecipeVariables(t), "CONFIG_PATH="+config)...)
	door := startFrontDoor(t, "GITHUB_WEBHOOK_SECRET="+secret, "HANDLER_URL="+handler.URL, "AQUIFER_SERVER="+c.url)
	for _, id := range []string{"deployed", "invalid", "valid"} {
		if status := postEvent(t, door, id, secret, event); status != http.StatusAccepted {
			t.Fatalf("delivery %s: status %d", id, status)
		}
	}
	for _, want := range []string{"deployed 1", "deployed 2", "invalid 1", "valid 1"} {
		if got := <-requests; got != want {
			t.Fatalf("the handler got the event and attempt %q, want %q", got, want)
		}
	}
}

func TestRecipesHaveTheConfigurationOfTheWebhookGuide(t *testing.T) {
	blocks := blocksOf(readFile(t, "../../docs/guides/receive-webhooks.md"))
	config, script := blocks[0].text, blocks[1].text
	_, entry, _ := strings.Cut(config, "app.example.com:\n")
	for _, path := range []string{webhookRecipe + "aquifer.yaml", "../../deploy/canalis/targets.yaml"} {
		if entry == "" || !strings.Contains(readFile(t, path), entry) {
			t.Errorf("%s lacks the entry of:\n%s", path, config)
		}
	}
	want := "export " + strings.Join(webhookRecipeVariables(t), "\nexport ") + "\nCONFIG_PATH="
	if !strings.HasPrefix(script, want) {
		t.Errorf("the guide starts the node with:\n%s\nwant:\n%s", script, want)
	}
}

const webhookRecipe = "../../deploy/webhooks/"

func webhookRecipeVariables(t *testing.T) []string {
	t.Helper()
	return regexp.MustCompile(`(?m)^\w+=.*`).FindAllString(readFile(t, webhookRecipe+"aquifer.env"), -1)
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
	cmd := exec.CommandContext(t.Context(), "python3", webhookRecipe+"github.py")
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
