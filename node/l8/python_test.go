package l8_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/l8"
)

// python returns the command that runs the Python receiver. The process is killed when the test ends, or if it hangs.
func python(t *testing.T, args ...string) *exec.Cmd {
	t.Helper()
	interpreter, err := filepath.Abs("../../.tools/e2e-venv/bin/python")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	t.Cleanup(cancel)
	if exec.CommandContext(ctx, interpreter, "-c", "import cryptography").Run() != nil {
		t.Skip("needs Python with the cryptography package: run make deps")
	}
	cmd := exec.CommandContext(ctx, interpreter, append([]string{"testdata/receiver.py"}, args...)...)
	cmd.Env, cmd.Stderr = []string{}, t.Output() // without proxy variables
	return cmd
}

func TestPythonReceiverAgreesOnTheVectors(t *testing.T) {
	var want strings.Builder
	for _, d := range readVectors(t).Deliveries {
		verdict := "invalid"
		if d.Valid {
			verdict = "valid " + b64.EncodeToString(d.Payload)
		}
		want.WriteString(d.Name + ": " + verdict + "\n")
	}
	if got, err := python(t, "vectors", vectorsFile).Output(); err != nil || string(got) != want.String() {
		t.Errorf("got %v:\n%s\nwant:\n%s", err, got, &want)
	}
}

// exchange is a request to the Python receiver.
type exchange struct {
	method, path string
	header       http.Header
	body         []byte
}

func (e exchange) send(t *testing.T, baseURL string) (status int, body string) {
	req, err := http.NewRequestWithContext(t.Context(), e.method, baseURL+e.path, bytes.NewReader(e.body))
	check(err)
	req.Header = e.header.Clone()
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return http.StatusBadGateway, err.Error()
	}
	defer func() { _ = resp.Body.Close() }()
	raw, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(raw)
}

// A real node completes the handshake with the Python receiver. A proxy between them keeps the challenge, and holds the delivery
// back so that the test can send it changed, intact and again.
func TestPythonReceiverVerifiesAndDecrypts(t *testing.T) {
	nodeURL, stop := startNode()
	defer stop()
	cmd := python(t, "serve", nodeURL)
	stdout, err := cmd.StdoutPipe()
	check(err)
	check(cmd.Start())
	defer func() { _, _ = cmd.Process.Kill(), cmd.Wait() }()
	lines := bufio.NewScanner(stdout)
	if !lines.Scan() {
		t.Fatal("the receiver did not start")
	}
	receiverURL := lines.Text()

	posts := make(chan exchange, 2)
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		e := exchange{method: r.Method, path: r.URL.Path, header: r.Header}
		e.body, _ = io.ReadAll(r.Body)
		if e.path != "/hook" {
			status, body := e.send(t, receiverURL)
			w.WriteHeader(status)
			_, _ = io.WriteString(w, body)
		}
		if e.method == http.MethodPost {
			posts <- e
		}
	}))
	defer proxy.Close()
	c, err := client.New(nodeURL, nil)
	check(err)
	receipt, err := c.Submit(t.Context(), client.Submission{
		UserID: "u", IdempotentKey: "k", Method: http.MethodGet, URL: nodeURL + "/ready", WebhookURL: proxy.URL + "/hook",
	})
	check(err)

	challenge := <-posts
	if challenge.path != l8.ChallengePath {
		t.Fatalf("no handshake before the delivery %s", challenge.body)
	}
	delivery := <-posts
	if delivery.header.Get("Content-Type") != "application/l8-encrypted" || bytes.Contains(delivery.body, []byte(receipt.JobID)) {
		t.Errorf("the delivery is not encrypted: %v %q", delivery.header, delivery.body)
	}
	changed, stale := delivery, challenge
	changed.body = append([]byte{delivery.body[0] ^ 1}, delivery.body[1:]...)
	stale.body, err = json.Marshal(newChallenge(readVectors(t).SenderKey, "id", "nonce", time.Now().Add(-10*time.Minute)))
	check(err)
	for _, step := range []struct {
		exchange
		status int
		says   string
	}{
		{changed, http.StatusUnauthorized, "InvalidSignature"},
		{delivery, http.StatusOK, "{}"},
		{delivery, http.StatusUnauthorized, "replayed delivery"},
		{challenge, http.StatusBadRequest, "replayed nonce"},
		{stale, http.StatusBadRequest, "stale timestamp"},
	} {
		if status, body := step.send(t, receiverURL); status != step.status || !strings.Contains(body, step.says) {
			t.Fatalf("got %d %s, want %d %s", status, body, step.status, step.says)
		}
	}
	if !lines.Scan() || !strings.Contains(lines.Text(), `"job_id":"`+receipt.JobID+`"`) {
		t.Errorf("the receiver decrypted %q", lines.Text())
	}
}
