package main

import (
	"bytes"
	"encoding/json"
	"flag"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/a2aproject/a2a-go/v2/a2a"
	"github.com/a2aproject/a2a-go/v2/a2aclient"
	"github.com/a2aproject/a2a-go/v2/a2aclient/agentcard"
	"github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/aquifer-fleet/aquifer/node/client"
)

var mcpLoadFlag = flag.Bool("mcp-load", false, "run TestMCPLoad, which takes a minute")

// agentTarget starts a target that responds with pong, except that a request for /hang waits for its client to leave.
func agentTarget(t *testing.T) string {
	t.Helper()
	target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/hang" {
			<-r.Context().Done()
		}
		_, _ = io.WriteString(w, "pong")
	}))
	t.Cleanup(target.Close)
	return target.URL
}

func connectMCP(t *testing.T, transport mcp.Transport) *mcp.ClientSession {
	t.Helper()
	session, err := mcp.NewClient(&mcp.Implementation{Name: "test"}, nil).Connect(t.Context(), transport, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = session.Close() })
	return session
}

// stdioTransport runs aquifer as an MCP client does. The SDK's client fails at any line of output that is not a message.
func stdioTransport(t *testing.T, env []string, args ...string) *mcp.CommandTransport {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "aquifer", args...)
	cmd.Dir = t.TempDir()
	cmd.Env = append(cmd.Environ(), env...)
	return &mcp.CommandTransport{Command: cmd, TerminateDuration: patience}
}

type toolResult struct {
	JobID                       string `json:"job_id"`
	Status, Reason, Body, Error string
}

func callTool(t *testing.T, session *mcp.ClientSession, name string, arguments map[string]string) (r toolResult) {
	t.Helper()
	result, err := session.CallTool(t.Context(), &mcp.CallToolParams{Name: name, Arguments: arguments})
	if err == nil {
		err = json.Unmarshal([]byte(result.Content[0].(*mcp.TextContent).Text), &r)
	}
	if err != nil {
		t.Errorf("%s: %v", name, err)
	}
	return r
}

// enqueueByMCP enqueues a job and returns the arguments that name the job.
func enqueueByMCP(t *testing.T, session *mcp.ClientSession, user, url string) map[string]string {
	t.Helper()
	r := callTool(t, session, "aquifer_enqueue_job", map[string]string{"user_id": user, "idempotent_key": url, "method": "GET", "url": url})
	if r.Error != "" {
		t.Errorf("enqueue: %s", r.Error)
	}
	return map[string]string{"job_id": r.JobID}
}

// followAndCancelByMCP follows one job to its result and cancels another job.
func followAndCancelByMCP(t *testing.T, session *mcp.ClientSession, target string) {
	t.Helper()
	if r := callTool(t, session, "aquifer_wait_job", enqueueByMCP(t, session, "ada", target)); r.Status != "completed" || r.Body != "pong" {
		t.Errorf("wait returned %+v", r)
	}
	hanging := enqueueByMCP(t, session, "ada", target+"/hang")
	for _, tool := range []string{"aquifer_cancel_job", "aquifer_wait_job"} {
		if r := callTool(t, session, tool, hanging); r.Status != "failed" || r.Reason != "cancelled" {
			t.Errorf("%s returned %+v", tool, r)
		}
	}
}

func TestMCPOverStdio(t *testing.T) {
	target := agentTarget(t)
	transport := stdioTransport(t, []string{
		"AQUIFER_ADAPTER=mcp-stdio", "AQUIFER_LISTEN=127.0.0.1:0", "AQUIFER_LOG_LEVEL=debug", "AQUIFER_SHUTDOWN_QUIESCE_MS=0",
	})
	var log bytes.Buffer
	transport.Command.Stderr = &log
	session := connectMCP(t, transport)
	followAndCancelByMCP(t, session, target)
	if err := session.Close(); err != nil { // closes the input and reports the exit status
		t.Error(err)
	}
	if !strings.Contains(log.String(), `"address":"in process"`) || !strings.Contains(log.String(), `"msg":"stopped"`) {
		t.Errorf("the node has opened a port or has not stopped gracefully:\n%s", &log)
	}
}

func TestMCPOverHTTP(t *testing.T) {
	target, n := agentTarget(t), serve(t, "AQUIFER_MCP_HTTP=true")
	followAndCancelByMCP(t, connectMCP(t, &mcp.StreamableClientTransport{Endpoint: n.url + "/mcp"}), target)

	for name, c := range map[string]struct {
		edit func(*http.Request)
		want int
	}{
		"foreign host":   {func(r *http.Request) { r.Host, r.Header["Origin"] = "evil.test", []string{"http://evil.test"} }, http.StatusForbidden},
		"foreign origin": {func(r *http.Request) { r.Header.Set("Origin", "http://evil.test") }, http.StatusForbidden},
		"plain text":     {func(r *http.Request) { r.Header.Set("Content-Type", "text/plain") }, http.StatusUnsupportedMediaType},
	} {
		request, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, n.url+"/mcp", strings.NewReader(`{"jsonrpc":"2.0","id":1,"method":"ping"}`))
		request.Header = http.Header{"Content-Type": {"application/json"}, "Accept": {"application/json, text/event-stream"}}
		c.edit(request)
		response, err := http.DefaultTransport.RoundTrip(request)
		if err != nil {
			t.Fatal(err)
		}
		if _ = response.Body.Close(); response.StatusCode != c.want {
			t.Errorf("%s: got status %d, want %d", name, response.StatusCode, c.want)
		}
	}
}

func TestMCPBridgeSendsItsToken(t *testing.T) {
	const token = "an-api-token-of-the-test"
	target, n := agentTarget(t), serve(t, "AQUIFER_API_TOKENS="+token, "AQUIFER_MCP_HTTP=true")
	session := connectMCP(t, stdioTransport(t, []string{"AQUIFER_TOKEN=" + token}, "mcp", "--url", n.url))
	followAndCancelByMCP(t, session, target)
	if err := session.Close(); err != nil {
		t.Error(err)
	}

	anonymous := connectMCP(t, stdioTransport(t, nil, "mcp", "--url", n.url))
	if r := callTool(t, anonymous, "aquifer_get_job", map[string]string{"job_id": "1"}); !strings.Contains(r.Error, "token") {
		t.Errorf("a bridge without a token got %+v", r)
	}
	_, err := mcp.NewClient(&mcp.Implementation{Name: "test"}, nil).Connect(t.Context(), &mcp.StreamableClientTransport{Endpoint: n.url + "/mcp"}, nil)
	if err == nil || !strings.Contains(err.Error(), "Unauthorized") {
		t.Errorf("an HTTP client without a token got %v", err)
	}
}

func TestMCPBridgeJobKeepsFourRetries(t *testing.T) {
	target, n := agentTarget(t), serve(t)
	session := connectMCP(t, stdioTransport(t, nil, "mcp", "--server", n.url))
	id := enqueueByMCP(t, session, "ada", target)["job_id"]
	remote, err := client.New(n.url, nil)
	if err != nil {
		t.Fatal(err)
	}
	if j, err := remote.Peek(t.Context(), id); err != nil || j.MaxRetries != 4 {
		t.Errorf("got %+v, %v", j, err)
	}
}

func TestA2A(t *testing.T) {
	pushes := make(chan string, 1)
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		pushes <- string(body)
	}))
	defer receiver.Close()
	target, n := agentTarget(t), serve(t, "AQUIFER_ADAPTER=a2a")
	card, err := agentcard.DefaultResolver.Resolve(t.Context(), n.url)
	if err != nil {
		t.Fatal(err)
	}
	c, err := a2aclient.NewFromCard(t.Context(), card)
	if err != nil {
		t.Fatal(err)
	}
	get := func(url string) *a2a.SendMessageRequest {
		return &a2a.SendMessageRequest{Tenant: "ada", Message: a2a.NewMessage(a2a.MessageRoleUser, a2a.NewDataPart(map[string]string{"method": "GET", "url": url}))}
	}

	var stream []byte
	for event, err := range c.SendStreamingMessage(t.Context(), get(target)) {
		if err != nil {
			t.Fatal(err)
		}
		line, _ := json.Marshal(event)
		stream = append(stream, line...)
	}
	if !bytes.Contains(stream, []byte(`"body":"pong"`)) || !bytes.Contains(stream, []byte(a2a.TaskStateCompleted)) {
		t.Errorf("the stream is %s", stream)
	}

	hanging := get(target + "/hang")
	hanging.Config = &a2a.SendMessageConfig{ReturnImmediately: true, PushConfig: &a2a.PushConfig{URL: receiver.URL}}
	sent, err := c.SendMessage(t.Context(), hanging)
	if err != nil {
		t.Fatal(err)
	}
	task, err := c.CancelTask(t.Context(), &a2a.CancelTaskRequest{Tenant: "ada", ID: sent.TaskInfo().TaskID})
	if err != nil || task.Status.State != a2a.TaskStateCanceled {
		t.Fatalf("cancel returned %+v, %v", task, err)
	}
	select {
	case body := <-pushes:
		if !strings.Contains(body, string(a2a.TaskStateCanceled)) {
			t.Errorf("the notification is %s", body)
		}
	case <-time.After(patience):
		t.Error("no push notification")
	}
}

// TestMCPLoad is TestManyClientsShareOneRateLimit of package node/mcp with a real process and a real clock.
func TestMCPLoad(t *testing.T) {
	if !*mcpLoadFlag {
		t.Skip("takes a minute; run with -mcp-load")
	}
	const clients, jobsEach, rps = 50, 20, 20
	var mu sync.Mutex
	var arrivals []time.Time
	target := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		arrivals = append(arrivals, time.Now())
	}))
	defer target.Close()
	limits := filepath.Join(t.TempDir(), "targets.yaml")
	if err := os.WriteFile(limits, []byte("defaults: {rps: 20, max_concurrent: 1}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	n := serve(t, "AQUIFER_MCP_HTTP=true", "CONFIG_PATH="+limits)
	var agents sync.WaitGroup
	for i := range clients {
		session := connectMCP(t, &mcp.StreamableClientTransport{Endpoint: n.url + "/mcp"})
		agents.Go(func() {
			var jobs []map[string]string
			for k := range jobsEach {
				jobs = append(jobs, enqueueByMCP(t, session, "agent-"+strconv.Itoa(i), target.URL+"/"+strconv.Itoa(k)))
			}
			for _, j := range jobs {
				if r := callTool(t, session, "aquifer_wait_job", j); r.Status != "completed" {
					t.Errorf("wait returned %+v", r)
				}
			}
		})
	}
	agents.Wait()
	target.Close()
	most := 0
	for i, at := range arrivals {
		end, _ := slices.BinarySearchFunc(arrivals, at.Add(time.Second), time.Time.Compare)
		most = max(most, end-i)
	}
	took := arrivals[len(arrivals)-1].Sub(arrivals[0])
	t.Logf("%d requests in %v: %.2f a second, at most %d in any second", len(arrivals), took, float64(len(arrivals)-1)/took.Seconds(), most)
	// The pacer's slack allows one more request in a second, and so does the one request that can be delayed in transit.
	if len(arrivals) != clients*jobsEach || most > rps+2 {
		t.Error("the target got too many or too few requests")
	}
}
