package mcp_test

import (
	"context"
	"crypto/ed25519"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/modelcontextprotocol/go-sdk/jsonrpc"
	sdk "github.com/modelcontextprotocol/go-sdk/mcp"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const unknownJob = "01a22bbc5920c09be2f05a94c5d3f7b1"

func TestWaitReportsProgressAndReplacesTheWebhook(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api, hooks, n := f.Target("api.test"), f.Receiver("hooks.test"), startNode(f, "a")
		api.Reply(nodetest.Status(503).With("Retry-After", "5").Late(time.Second), nodetest.Text("<pong>"))
		a := connect(t, f, n)
		id := a.enqueue("k", api.URL("/ping"), args{"webhook_url": hooks.URL("/")})

		if r := a.call("aquifer_wait_job", args{"job_id": id}); r.Status != "completed" || r.ResponseStatus != 200 || r.Body != "<pong>" || r.TimedOut {
			t.Errorf("wait returned %+v", r)
		}
		if j, err := n.Client().Get(t.Context(), id); err != nil || j.MaxRetries != 4 {
			t.Errorf("an agent's job has %d retries: %v", j.MaxRetries, err)
		}
		n.WaitIdle()
		progress := a.progressMessages()
		for _, want := range []string{"queued", "attempt 1 failed and will be retried: upstream returned 503", "attempt 2 started"} {
			if !slices.Contains(progress, want) {
				t.Errorf("no %q in the progress %q", want, progress)
			}
		}
		if got := hooks.Deliveries(); len(got) != 0 {
			t.Errorf("the result was also delivered by %d webhooks", len(got))
		}
		again := a.call("aquifer_enqueue_job", args{"user_id": "ada", "idempotent_key": "k", "method": "GET", "url": api.URL("/ping")})
		if !again.Duplicate || again.JobID != id || a.call("aquifer_wait_job", args{"job_id": id}).Body != "<pong>" {
			t.Errorf("the repeated job is %+v", again)
		}
	})
}

func TestWaitTimesOutAndCancelEndsTheJob(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api := f.Target("api.test")
		api.Reply(nodetest.Hang())
		a := connect(t, f, startNode(f, "a"))
		id := a.enqueue("k", api.URL("/"), nil)

		start := time.Now()
		if r := a.call("aquifer_wait_job", args{"job_id": id, "timeout_seconds": json.RawMessage("7.0")}); !r.TimedOut || r.Status != "queued" || r.IsError {
			t.Errorf("wait returned %+v", r)
		}
		if took := time.Since(start).Round(time.Second); took != 7*time.Second {
			t.Errorf("wait took %v", took)
		}
		for _, tool := range []string{"aquifer_cancel_job", "aquifer_cancel_job", "aquifer_wait_job", "aquifer_get_job"} {
			if r := a.call(tool, args{"job_id": id}); r.Status != "failed" || r.Reason != "cancelled" || r.IsError {
				t.Errorf("%s returned %+v", tool, r)
			}
		}
	})
}

func TestLargeResultIsTruncatedAndLeftToTheWebhook(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api, hooks, n := f.Target("api.test"), f.Receiver("hooks.test"), startNode(f, "a")
		body := strings.Repeat("x", 400<<10)
		api.Reply(nodetest.Text(body).Late(time.Second))
		a := connect(t, f, n)
		id := a.enqueue("k", api.URL("/"), args{"webhook_url": hooks.URL("/")})
		if r := a.call("aquifer_wait_job", args{"job_id": id}); r.Status != "completed" || !r.BodyTruncated || len(r.Body) != 64<<10 {
			t.Errorf("wait returned the status %q, the error %q and %d bytes", r.Status, r.Error, len(r.Body))
		}
		f.Until(time.Minute, "the whole body by webhook", func() bool { return len(hooks.Of(id)) == 1 && hooks.Of(id)[0].Message.Body == body })
	})
}

func TestAbandonedWaitLeavesTheResultToTheWebhook(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api, hooks, n := f.Target("api.test"), f.Receiver("hooks.test"), startNode(f, "a")
		api.Reply(nodetest.Text("pong").Late(10 * time.Second))
		id := connect(t, f, n).enqueue("k", api.URL("/"), args{"webhook_url": hooks.URL("/")})

		ctx, cancel := context.WithTimeout(t.Context(), 3*time.Second)
		defer cancel()
		call := fmt.Sprintf(`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"aquifer_wait_job","arguments":{"job_id":%q}}}`, id)
		request, _ := http.NewRequestWithContext(ctx, http.MethodPost, n.URL()+"/mcp", strings.NewReader(call))
		request.Header = http.Header{
			"Content-Type": {"application/json"}, "Accept": {"application/json, text/event-stream"}, "Mcp-Protocol-Version": {"2025-06-18"},
		}
		response, err := f.Transport("old.test").RoundTrip(request)
		if err == nil {
			_, err = io.ReadAll(response.Body)
			_ = response.Body.Close()
		}
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Fatalf("the call ended with %v", err)
		}
		f.Until(time.Minute, "the webhook", func() bool { return len(hooks.Of(id)) == 1 })
	})
}

func TestShutdownEndsAWait(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api, n := f.Target("api.test"), startNode(f, "a")
		n.KeepsWork = true
		api.Reply(nodetest.Status(503).With("Retry-After", "600"))
		a := connect(t, f, n)
		id := a.enqueue("k", api.URL("/"), nil)
		time.AfterFunc(time.Second, n.Leave)
		start := time.Now()
		if r := a.call("aquifer_wait_job", args{"job_id": id}); !r.IsError || !strings.Contains(r.Error, "shutting down") {
			t.Errorf("wait returned %+v", r)
		}
		if took := n.Left(start); took > 3*time.Second {
			t.Errorf("the shutdown took %v", took)
		}
	})
}

func TestBadCallsAreToolErrors(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api := f.Target("api.test")
		a := connect(t, f, startNode(f, "a"))
		finished := a.enqueue("k", api.URL("/"), nil)
		a.call("aquifer_wait_job", args{"job_id": finished})
		for _, c := range []struct {
			tool      string
			arguments args
			want      string
		}{
			{"aquifer_enqueue_job", nil, "user_id is required"},
			{"aquifer_enqueue_job", args{"user_id": "ada", "idempotent_key": "x", "method": "GET", "url": "ftp://api.test"}, "url must be"},
			{"aquifer_enqueue_job", args{"payload": "x"}, `got "payload"`},
			{"aquifer_enqueue_job", args{"max_retries": "many"}, "max_retries must be"},
			{"aquifer_get_job", nil, "job_id is required"},
			{"aquifer_get_job", args{"job_id": 7}, "job_id must have the type"},
			{"aquifer_get_job", args{"id": finished}, `aquifer_get_job has no argument "id"`},
			{"aquifer_get_job", args{"job_id": unknownJob}, "not found"},
			{"aquifer_wait_job", nil, "job_id is required"},
			{"aquifer_wait_job", args{"job_id": unknownJob}, "not found"},
			{"aquifer_wait_job", args{"job_id": finished, "timeout_seconds": -1}, "timeout_seconds must be between 1 and 3600, got -1"},
			{"aquifer_cancel_job", nil, "job_id is required"},
			{"aquifer_cancel_job", args{"job_id": finished}, "completed"},
			{"aquifer_health", args{"verbose": true}, `no argument "verbose"`},
		} {
			if r := a.call(c.tool, c.arguments); !r.IsError || !strings.Contains(r.Error, c.want) {
				t.Errorf("%s(%v) returned %+v, want an error with %q", c.tool, c.arguments, r, c.want)
			}
		}
	})
}

func TestOverloadSaysWhenToRetry(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api := f.Target("api.test")
		api.Reply(nodetest.Text("ok").Late(time.Second))
		a := connect(t, f, startNode(f, "a", func(c *node.Config) { c.Pacing.MaxPendingPerUpstream = 2 }))
		var r result
		for i := 0; i < 20 && !r.IsError; i++ {
			r = a.call("aquifer_enqueue_job", args{"user_id": "ada", "idempotent_key": strconv.Itoa(i), "method": "GET", "url": api.URL("/")})
		}
		if !r.IsError || r.RetryAfterSeconds < 1 {
			t.Errorf("the last result is %+v", r)
		}
	})
}

func TestJobIsShownWithoutSecrets(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api := f.Target("api.test")
		a := connect(t, f, startNode(f, "a"))
		id := a.enqueue("k", api.URL("/"), args{"headers": args{"Authorization": "Bearer hush", "X-Api-Key": "hush", "Accept": "*/*"}})
		r := a.call("aquifer_get_job", args{"job_id": id})
		if r.ID != id || r.JobID != id || r.Headers["Accept"] != "*/*" || strings.Contains(fmt.Sprint(r), "hush") {
			t.Errorf("the job is %+v", r)
		}
		got, err := a.ReadResource(t.Context(), &sdk.ReadResourceParams{URI: "aquifer://jobs/" + id})
		if err != nil {
			t.Fatal(err)
		}
		if c := got.Contents[0]; c.MIMEType != "application/json" || !strings.Contains(c.Text, id) || strings.Contains(c.Text, "hush") {
			t.Errorf("the resource is %+v", c)
		}
		if got.CacheScope != "private" {
			t.Errorf("the resource's cache scope is %q", got.CacheScope)
		}
		for uri, code := range map[string]int64{"aquifer://jobs/" + unknownJob: -32602, "aquifer://targets/x": -32602, "aquifer://jobs/": -32602} {
			_, err := a.ReadResource(t.Context(), &sdk.ReadResourceParams{URI: uri})
			if e, ok := errors.AsType[*jsonrpc.Error](err); !ok || e.Code != code {
				t.Errorf("%s: got %v, want the code %d", uri, err, code)
			}
		}
	})
}

func TestEveryArgumentIsDescribed(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		list, err := connect(t, f, startNode(f, "a")).ListTools(t.Context(), nil)
		if err != nil || len(list.Tools) != 8 {
			t.Fatalf("got %v, %v", list, err)
		}
		for _, tool := range list.Tools {
			schema := tool.InputSchema.(args)
			if schema["additionalProperties"] != false {
				t.Errorf("%s allows unknown arguments", tool.Name)
			}
			for name, property := range schema["properties"].(args) {
				if p := property.(args); p["type"] == nil || p["description"] == nil {
					t.Errorf("%s of %s needs a type and a description in schema.go", name, tool.Name)
				}
			}
		}
	})
}

func TestHealthAndL8Handshake(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		a := connect(t, f, startNode(f, "a"))
		if r := a.call("aquifer_health", nil); r.Status != "ok" {
			t.Errorf("health is %+v", r)
		}
		public, private, _ := ed25519.GenerateKey(nil)
		challenge := args{
			"challenge_id": "c", "nonce": "n", "timestamp": time.Now().Unix(), "sender_public_key": base64.StdEncoding.EncodeToString(public),
			"signature": base64.StdEncoding.EncodeToString(ed25519.Sign(private, []byte("c:n"))),
		}
		metadata, proof := a.call("aquifer_l8_metadata", args{"host": "a.test"}), a.call("aquifer_l8_challenge", challenge)
		if metadata.PublicKey == "" || proof.ReceiverPublicKey != metadata.PublicKey {
			t.Errorf("the metadata is %+v, and the proof is %+v", metadata, proof)
		}
		challenge["nonce"] = "another"
		if r := a.call("aquifer_l8_challenge", challenge); !r.IsError {
			t.Errorf("a wrong signature returned %+v", r)
		}
	})
}

func TestManyClientsShareOneRateLimit(t *testing.T) {
	const clients, jobsEach, rps = 50, 20, 20
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api := f.Target("api.test")
		n := startNode(f, "a", func(c *node.Config) { c.Targets.Default.RPS, c.Targets.Default.MaxConcurrent = rps, clients })
		var agents sync.WaitGroup
		for i := range clients {
			a := connect(t, f, n)
			agents.Go(func() {
				var ids []string
				for k := range jobsEach {
					ids = append(ids, a.enqueue(strconv.Itoa(k), api.URL("/"), args{"user_id": "agent-" + strconv.Itoa(i)}))
				}
				for _, id := range ids {
					if r := a.call("aquifer_wait_job", args{"job_id": id}); r.Status != "completed" {
						t.Errorf("wait returned %+v", r)
					}
				}
			})
		}
		agents.Wait()
		requests := api.Requests()
		if len(requests) != clients*jobsEach {
			t.Fatalf("the target got %d requests", len(requests))
		}
		// The pacer may be ahead by pace.Slack, but no more than that over any number of requests.
		for i, r := range requests {
			for k, earlier := range requests[:i] {
				if span := r.At.Sub(earlier.At); span < time.Duration(i-k)*time.Second/rps-pace.Slack {
					t.Fatalf("the target got %d requests within %v", i-k+1, span)
				}
			}
		}
		took := requests[len(requests)-1].At.Sub(requests[0].At)
		if t.Logf("%d requests in %v", len(requests), took); took > 52*time.Second {
			t.Error("the node stayed well below the rate limit")
		}
	})
}

func TestAgentWritesIntoASession(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		a := connect(t, f, startNode(f, "a"))
		message := args{"session_id": "chat", "user_id": "ada", "message_id": "m", "message": "hello"}
		first, again := a.call("aquifer_append_message", message), a.call("aquifer_append_message", message)
		if first.IsError || first.Duplicate || !again.Duplicate {
			t.Errorf("the append returned %+v, and its repeat %+v", first, again)
		}
		if message["route"] = "unknown"; !a.call("aquifer_append_message", message).IsError {
			t.Error("an unknown route was accepted")
		}
		a.enqueue("k", "http://api.test/", args{"webhook_url": "session:chat?user_id=ada"})
	})
}
