package mcp_test

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/adapter"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/mcp"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const initialize = `{"jsonrpc":"2.0","id":0,"method":"initialize","params":{"protocolVersion":"2025-06-18","capabilities":{},"clientInfo":{"name":"t","version":"1"}}}`

// pipe runs the stdio adapter on the given input lines and returns the output lines.
func pipe(t *testing.T, c *client.Client, lines ...string) []string {
	t.Helper()
	return pipeTo(t, adapter.Host{Client: c}, lines...)
}

func pipeTo(t *testing.T, host adapter.Host, lines ...string) []string {
	t.Helper()
	var out bytes.Buffer
	a := mcp.Stdio(strings.NewReader(strings.Join(lines, "\n")), &out)
	if _, err := a.Attach(host); err != nil {
		t.Fatal(err)
	}
	if err := a.Run(t.Context()); err != nil {
		t.Fatal(err)
	}
	return strings.Split(strings.TrimSuffix(out.String(), "\n"), "\n")
}

func TestStdioSurvivesBadLinesAndRespondsBeforeItExits(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		var got []string
		for _, line := range pipe(t, f.Node("a").Client(),
			initialize,
			`{"jsonrpc":"2.0","method":"notifications/initialized"}`,
			`{"jsonrpc":"2.0","method":"no/such/notification"}`,
			``,
			`{"jsonrpc":`,
			`[]`,
			`"`+strings.Repeat("x", 16<<20)+`"`,
			`{"jsonrpc":"1.0","id":"one","method":"ping"}`,
			`{"jsonrpc":"2.0","id":2,"method":"no/such/method"}`,
			`{"jsonrpc":"2.0","id":3,"method":"tools/call","params":{"name":"no_such_tool"}}`,
			`{"jsonrpc":"2.0","id":4,"method":"tools/call","params":7}`,
			`{"jsonrpc":"2.0","id":5,"method":"ping"}`+"\r",
			`{"jsonrpc":"2.0","id":6,"method":"resources/list"}`,
			`{"jsonrpc":"2.0","id":7,"method":"tools/call","params":{"name":"aquifer_health"}}`,
		) {
			var response struct {
				ID    json.RawMessage
				Error struct{ Code int }
			}
			if err := json.Unmarshal([]byte(line), &response); err != nil || strings.Contains(line, `"isError":true`) {
				t.Fatalf("%s: %v", line, err)
			}
			if string(response.ID) == "0" && (!strings.Contains(line, `"protocolVersion":"2025-06-18"`) || !strings.Contains(line, `"name":"aquifer"`)) {
				t.Errorf("initialize returned %s", line)
			}
			got = append(got, fmt.Sprintf("%s %d", response.ID, response.Error.Code))
		}
		slices.Sort(got)
		want := []string{`"one" -32600`, "0 0", "2 -32601", "3 -32602", "4 -32602", "5 0", "6 0", "7 0", "null -32600", "null -32600", "null -32700"}
		if !slices.Equal(got, want) {
			t.Errorf("got the IDs and codes\n%q, want\n%q", got, want)
		}
	})
}

func TestEndOfInputEndsAWait(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api, c := f.Target("api.test"), f.Node("a").Client()
		api.Reply(nodetest.Text("ok").Late(time.Minute))
		receipt, err := c.Submit(t.Context(), client.Submission{UserID: "ada", IdempotentKey: "k", Method: "GET", URL: api.URL("/")})
		if err != nil {
			t.Fatal(err)
		}
		start := time.Now()
		out := pipe(t, c, initialize,
			`{"jsonrpc":"2.0","id":1,"method":"tools/call","params":{"name":"aquifer_wait_job","arguments":{"job_id":"`+receipt.JobID+`"}}}`)
		if len(out) != 2 || !strings.Contains(out[1], "shutting down") || time.Since(start) > time.Second {
			t.Errorf("got %q after %v", out, time.Since(start))
		}
	})
}

func TestEndOfInputShutsTheNodeDownAfterItsWork(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		api, n := f.Target("api.test"), f.NewNode("a")
		in, stdin := io.Pipe()
		n.Adapters = func() []adapter.Adapter { return []adapter.Adapter{mcp.Stdio(in, io.Discard)} }
		n.Start()
		_, _ = fmt.Fprintln(stdin, initialize)
		for i := range 3 {
			_, _ = fmt.Fprintf(stdin, `{"jsonrpc":"2.0","id":"%d","method":"tools/call","params":{"name":"aquifer_enqueue_job",`+
				`"arguments":{"user_id":"ada","idempotent_key":"%[1]d","method":"POST","url":%q,"body":{"n":9007199254740993}}}}`+"\n", i, api.URL("/"))
		}
		_ = stdin.Close()
		if err := n.Fallen(); err != nil {
			t.Error(err)
		}
		if got := api.Requests(); len(got) != 3 || string(got[0].Body) != `{"n":9007199254740993}` {
			t.Errorf("the target got %v", got)
		}
	})
}
