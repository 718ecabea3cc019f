package mcp_test

import (
	"context"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"sync"
	"testing"

	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/mcp"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

type args = map[string]any

// startNode starts a node that serves MCP over HTTP.
func startNode(f *nodetest.Fleet, name string, edit ...func(*node.Config)) *nodetest.Node {
	n := f.NewNode(name, edit...)
	n.Adapters = func() []adapter.Adapter { return []adapter.Adapter{mcp.HTTP()} }
	n.Start()
	return n
}

// agent is a session of the SDK's client.
type agent struct {
	*sdk.ClientSession
	t *testing.T

	mu       sync.Mutex // guards progress
	progress []string
}

func connect(t *testing.T, f *nodetest.Fleet, n *nodetest.Node) *agent {
	t.Helper()
	a := &agent{t: t}
	c := sdk.NewClient(&sdk.Implementation{Name: "test"}, &sdk.ClientOptions{
		ProgressNotificationHandler: func(_ context.Context, r *sdk.ProgressNotificationClientRequest) {
			a.mu.Lock()
			defer a.mu.Unlock()
			a.progress = append(a.progress, r.Params.Message)
		},
	})
	var err error
	a.ClientSession, err = c.Connect(t.Context(), &sdk.StreamableClientTransport{
		Endpoint: n.URL() + "/mcp", HTTPClient: &http.Client{Transport: f.Transport("agent.test")},
	}, nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = a.Close() })
	return a
}

func (a *agent) progressMessages() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.progress)
}

// result has the fields of all tool results that the tests read.
type result struct {
	IsError           bool
	Error             string `json:"error"`
	RetryAfterSeconds int    `json:"retry_after_seconds"`
	ID                string `json:"id"`
	JobID             string `json:"job_id"`
	Status            string `json:"status"`
	Reason            string `json:"reason"`
	Duplicate         bool   `json:"duplicate"`
	TimedOut          bool   `json:"timed_out"`
	TargetDown        string `json:"target_down"`
	ResponseStatus    int    `json:"response_status"`
	Body              string `json:"body"`
	BodyTruncated     bool   `json:"body_truncated"`
	PublicKey         string `json:"public_key"`
	ReceiverPublicKey string `json:"receiver_public_key"`
	Headers           map[string]string
}

// call calls a tool, and checks that the text and the structured content of the result agree.
func (a *agent) call(tool string, arguments args) (r result) {
	a.t.Helper()
	params := &sdk.CallToolParams{Name: tool, Arguments: arguments}
	params.SetProgressToken("p")
	got, err := a.CallTool(a.t.Context(), params)
	if err != nil {
		a.t.Errorf("%s: %v", tool, err)
		return r
	}
	var text any
	raw := []byte(got.Content[0].(*sdk.TextContent).Text)
	if json.Unmarshal(raw, &r) != nil || json.Unmarshal(raw, &text) != nil || encode(text) != encode(got.StructuredContent) {
		a.t.Errorf("%s returned the text %.200s and the structured content %.200v", tool, raw, got.StructuredContent)
	}
	r.IsError = got.IsError
	return r
}

func encode(v any) string {
	raw, _ := json.Marshal(v)
	return string(raw)
}

// enqueue enqueues a GET request and returns the job's ID. more overrides arguments.
func (a *agent) enqueue(key, url string, more args) string {
	a.t.Helper()
	arguments := args{"user_id": "ada", "idempotent_key": key, "method": "GET", "url": url}
	maps.Copy(arguments, more)
	r := a.call("aquifer_enqueue_job", arguments)
	if r.IsError || r.JobID == "" {
		a.t.Errorf("enqueue returned %+v", r)
	}
	return r.JobID
}
