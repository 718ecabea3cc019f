package models_test

import (
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

const (
	roleEvent   = `data: {"choices":[{"delta":{"role":"assistant","content":""}}]}` + "\n\n"
	wholeStream = roleEvent + `data: {"choices":[{"delta":{"content":"hello"},"finish_reason":"stop"}]}` + "\n\ndata: [DONE]\n\n"
)

func streamReply() nodetest.Reply {
	return nodetest.Status(200).With("Content-Type", "text/event-stream").Body(wholeStream)
}

// startStallingServer starts a server whose models have an owner. fault replaces its reply to a request once it is set.
func startStallingServer(s *fixture.Stage, name, owner string) (fault *atomic.Pointer[refuser]) {
	fault = new(atomic.Pointer[refuser])
	s.Fleet.Target(name).Answer(func(r nodetest.Request) nodetest.Reply {
		if f := fault.Load(); f != nil {
			if reply, replaced := (*f)(r); replaced {
				return reply
			}
		}
		if r.Method != http.MethodPost {
			return nodetest.Status(200).Body(fmt.Sprintf(`{"object":"list","data":[{"id":"m","object":"model","owned_by":%q}]}`, owner))
		}
		return streamReply().Late(time.Second)
	})
	return fault
}

func startStreams(s *fixture.Stage, n int, stream bool) (calls []*fixture.ViaCall) {
	for i := range n {
		body := fmt.Sprintf(`{"model":"m","stream":%v,"messages":[{"role":"user","content":"%d"}]}`, stream, i)
		calls = append(calls, s.StartViaRequest(http.MethodPost, "/via/api/v1/chat/completions", body))
	}
	return calls
}

func onPost(reply nodetest.Reply) refuser {
	return func(r nodetest.Request) (nodetest.Reply, bool) { return reply, r.Method == http.MethodPost }
}

var twoServers = fixture.RouteWith(node.Backend{URL: "http://a.test", MaxConcurrent: 8}, node.Backend{URL: "http://b.test", MaxConcurrent: 8})

func TestViaMovesTheCallsOfAStalledServer(t *testing.T) {
	headers := "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n"
	opened := fmt.Sprintf("%s%x\r\n%s\r\n", headers, len(roleEvent), roleEvent)
	stopped := func(nodetest.Request) (nodetest.Reply, bool) { return nodetest.Hang(), true }
	for name, tt := range map[string]struct {
		fault  refuser
		stream bool
	}{
		"after its headers":           {onPost(nodetest.Raw(opened).HangAfter(len(opened))), true},
		"before its headers":          {onPost(nodetest.Hang()), true},
		"stopped, without any stream": {stopped, false},
	} {
		t.Run(name, func(t *testing.T) {
			fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
				fault := startStallingServer(s, "a.test", "vllm")
				startStallingServer(s, "b.test", "vllm")
				fixture.WantAllServed(t, startStreams(s, 16, true))
				fault.Store(&tt.fault)
				for _, c := range startStreams(s, 40, tt.stream) {
					if c.Want(t, 200, "hello"); c.Body != wholeStream || c.Took > 30*time.Second {
						t.Errorf("a call got %q after %v", c.Body, c.Took)
					}
				}
			}, twoServers)
		})
	}
}

func TestViaKeepsCallsAtAProviderOrASlowServer(t *testing.T) {
	for owner, stream := range map[string]bool{"openai": true, "vllm": false} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			fault := startStallingServer(s, "a.test", owner)
			startStallingServer(s, "b.test", owner)
			fixture.WantAllServed(t, startStreams(s, 16, true))
			fault.Store(new(onPost(streamReply().Late(90 * time.Second))))
			if took := fixture.Slowest(t, startStreams(s, 16, stream)); took < 90*time.Second {
				t.Errorf("%s: the calls took %v, so they were moved", owner, took)
			}
		}, twoServers)
	}
}

func TestViaWatchesAServerWithConfiguredModels(t *testing.T) {
	models := map[string]string{"m": "m"}
	for _, limit := range []int{0, 8} {
		fixture.Play(t, func(t *testing.T, s *fixture.Stage) {
			fault := startStallingServer(s, "a.test", "vllm")
			startStallingServer(s, "b.test", "vllm")
			time.Sleep(5 * time.Second) // the servers have started after the node
			fixture.WantAllServed(t, startStreams(s, 16, true))
			fault.Store(new(onPost(nodetest.Hang())))
			if took := fixture.Slowest(t, startStreams(s, 16, true)); took > 30*time.Second {
				t.Errorf("max_concurrent %d: the calls took %v", limit, took)
			}
		}, fixture.RouteWith(node.Backend{URL: "http://a.test", Models: models, MaxConcurrent: limit},
			node.Backend{URL: "http://b.test", Models: models, MaxConcurrent: limit}))
	}
}
