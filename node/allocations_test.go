// The race detector adds allocations, and makes sync.Pool drop items at random.

//go:build !race

package node_test

import (
	"bufio"
	"bytes"
	"fmt"
	"math"
	"net"
	"runtime"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/aquifer-fleet/aquifer/node"
)

// allocationBudgets limits what a node allocates for one call. Each budget is about 8 % above the figure that the test logs,
// which leaves room for noise and for the next Go release. Keep that margin when you change one.
var allocationBudgets = []struct {
	name         string
	path         string
	bodyBytes    int
	count, bytes uint64
}{
	{"job", "/jobs", 256, 165, 19_600},
	{"1 KB chat call", chatPath, 1 << 10, 130, 15_700},
	{"100 KB chat call", chatPath, 100 << 10, 146, 131_000},
}

const chatPath = "/via/llm/v1/chat/completions"

func TestAllocationsStayWithinBudget(t *testing.T) {
	webhooks := make(chan struct{}, 1)
	target := "http://" + startLeanTarget(t, webhooks)
	addr := startUnpacedNode(t, target)
	for _, budget := range allocationBudgets {
		t.Run(budget.name, func(t *testing.T) {
			text := strings.Repeat("a", budget.bodyBytes)
			body := `{"model":"gpt-4o","messages":[{"role":"user","content":"` + text + `"}]}`
			if budget.path != chatPath {
				body = fmt.Sprintf(`{"user_id":"ada","idempotent_key":%q,"method":"POST","url":%q,"webhook_url":%q,`+
					`"headers":{"Content-Type":"text/plain"},"body":%q}`, serialMark, target+"/call", target+"/webhook", text)
			}
			post := leanClient(t, addr, budget.path, body)
			count, bytes := leastAllocations(func() {
				if post(); budget.path != chatPath {
					<-webhooks
				}
			})
			t.Logf("%d allocations, %d bytes", count, bytes)
			if count > budget.count || bytes > budget.bytes {
				t.Errorf("the budget is %d allocations and %d bytes", budget.count, budget.bytes)
			}
		})
	}
}

// leastAllocations returns what the process allocates for each call in the cheapest of several batches. Warm-up and background
// work can only add to a batch. With one processor and no garbage collection, a sync.Pool keeps its items.
func leastAllocations(call func()) (count, bytes uint64) {
	const batches, calls = 20, 10
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	defer debug.SetGCPercent(debug.SetGCPercent(-1))
	count, bytes = math.MaxUint64, math.MaxUint64
	var before, after runtime.MemStats
	for range batches {
		runtime.ReadMemStats(&before)
		for range calls {
			call()
		}
		runtime.ReadMemStats(&after)
		count, bytes = min(count, (after.Mallocs-before.Mallocs)/calls), min(bytes, (after.TotalAlloc-before.TotalAlloc)/calls)
	}
	return count, bytes
}

// startUnpacedNode starts a node with a route to target and returns its address.
func startUnpacedNode(t *testing.T, target string) string {
	t.Helper()
	cfg := node.DefaultConfig()
	cfg.Listen, cfg.DBPath, cfg.ShutdownQuiesceMS = "127.0.0.1:0", t.TempDir()+"/db", 0
	cfg.Targets.Default.RPS, cfg.Webhooks.Default.RPS = 1e9, 1e9
	cfg.Routes = map[string]node.Route{"llm": {URL: target}}
	n, err := node.New(cfg, node.Deps{})
	if err != nil {
		t.Fatal(err)
	}
	run(t, n)
	<-n.Ready()
	return n.Addr().String()
}

// serialMark is the part of a body that leanClient replaces with a new number for each request.
const serialMark = "########"

// leanClient returns a function that posts body and expects a 2xx response. The function does not allocate.
func leanClient(t *testing.T, addr, path, body string) (post func()) {
	t.Helper()
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	request := fmt.Appendf(nil, "POST %s HTTP/1.1\r\nHost: %s\r\nAuthorization: Bearer key\r\nContent-Type: application/json\r\n"+
		"Content-Length: %d\r\n\r\n%s", path, addr, len(body), body)
	in, at, serial := bufio.NewReader(conn), bytes.Index(request, []byte(serialMark)), int64(1e7)
	return func() {
		if serial++; at >= 0 {
			strconv.AppendInt(request[at:at], serial, 10)
		}
		if _, err := conn.Write(request); err != nil {
			t.Fatal(err)
		}
		if ok, err := skipMessage(in, "HTTP/1.1 2"); !ok || err != nil {
			t.Fatalf("no 2xx response (error: %v)", err)
		}
	}
}

// startLeanTarget starts a server that responds with a chat completion and does not allocate for a request. It reports each
// webhook on the channel.
func startLeanTarget(t *testing.T, webhooks chan<- struct{}) (addr string) {
	t.Helper()
	ln, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	const body = `{"choices":[{"message":{"role":"assistant","content":"Hello"}}],"usage":{"prompt_tokens":250,"completion_tokens":1}}`
	response := fmt.Appendf(nil, "HTTP/1.1 200 OK\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	serve := func(conn net.Conn) {
		defer conn.Close()
		for in := bufio.NewReader(conn); ; {
			webhook, err := skipMessage(in, "POST /webhook")
			if err != nil {
				return
			}
			if _, _ = conn.Write(response); webhook { // the next read reports a broken connection
				webhooks <- struct{}{}
			}
		}
	}
	var served sync.WaitGroup
	served.Go(func() {
		for conn, err := ln.Accept(); err == nil; conn, err = ln.Accept() {
			served.Go(func() { serve(conn) })
		}
	})
	t.Cleanup(func() {
		_ = ln.Close()
		served.Wait()
	})
	return ln.Addr().String()
}

// skipMessage reads an HTTP/1.1 message that is not chunked, and reports whether it starts with prefix.
func skipMessage(in *bufio.Reader, prefix string) (matches bool, err error) {
	line, err := in.ReadSlice('\n')
	matches = bytes.HasPrefix(line, []byte(prefix))
	length := 0
	for ; err == nil && len(line) > len("\r\n"); line, err = in.ReadSlice('\n') {
		if value, ok := bytes.CutPrefix(line, []byte("Content-Length:")); ok {
			length, _ = strconv.Atoi(string(bytes.TrimSpace(value)))
		}
	}
	if err == nil {
		_, err = in.Discard(length)
	}
	return matches, err
}
