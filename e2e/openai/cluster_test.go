package openai_test

import (
	"compress/gzip"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// flakyProvider simulates OpenAI's chat completions. It throttles every other request, and streams one word a second.
type flakyProvider struct {
	compress bool
	wait     atomic.Value // the Retry-After of a throttled request
	requests atomic.Int64
}

func (p *flakyProvider) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var body struct{ Stream bool }
	if json.NewDecoder(r.Body).Decode(&body) != nil || r.URL.Path != "/v1/chat/completions" || r.Header.Get("Authorization") != "Bearer key" {
		http.Error(w, "unexpected request", http.StatusBadRequest)
		return
	}
	out, flush := io.Writer(w), func() {}
	if p.compress && r.Header.Get("Accept-Encoding") == "gzip" {
		w.Header().Set("Content-Encoding", "gzip")
		z := gzip.NewWriter(w)
		defer func() { _ = z.Close() }()
		out, flush = z, func() { _ = z.Flush() }
	}
	w.Header().Set("Content-Type", "application/json")
	switch {
	case p.requests.Add(1)%2 == 1:
		w.Header().Set("Retry-After", p.wait.Load().(string))
		w.WriteHeader(http.StatusTooManyRequests)
		fmt.Fprint(out, `{"error":{"code":"rate_limit_exceeded"}}`)
	case !body.Stream:
		fmt.Fprint(out, `{"choices":[{"message":{"content":"one two"}}]}`)
	default:
		w.Header().Set("Content-Type", "text/event-stream")
		for _, word := range []string{"one", " two"} {
			fmt.Fprintf(out, "data: {\"choices\":[{\"delta\":{\"content\":%q}}]}\n\n", word)
			flush()
			w.(http.Flusher).Flush()
			time.Sleep(time.Second)
		}
		fmt.Fprint(out, "data: [DONE]\n\n")
	}
}

// startCluster starts the provider, and two nodes with a route to the provider.
func startCluster(t *testing.T, f *nodetest.Fleet, p *flakyProvider) []*nodetest.Node {
	t.Helper()
	listener, err := f.Net.Machine("provider.test").Process().Listen(t.Context(), "tcp", ":80")
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: p, ReadHeaderTimeout: time.Minute}
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(func() { _ = server.Close() })
	nodes := []*nodetest.Node{f.NewNode("a"), f.NewNode("b")}
	for _, n := range nodes {
		n.Configure(func(c *node.Config) {
			c.Routes = map[string]node.Route{"openai": {URL: "http://provider.test"}}
			c.Auth.APITokens = []string{token}
			own := &c.Cluster
			own.Enabled, own.Provider, own.SelfID, own.SelfAddr = true, "static", n.Name, n.URL()
			own.PeerSecret, own.Members = []string{"a secret of the peers"}, []string{"a=" + nodes[0].URL(), "b=" + nodes[1].URL()}
		})
		n.Start()
	}
	for _, n := range nodes {
		f.Until(time.Minute, "the node is ready", func() bool { return n.Client().Ready(t.Context()) == nil })
	}
	return nodes
}

const token = "a-token-of-thirty-two-characters"

func completions(f *nodetest.Fleet, n *nodetest.Node) *openai.ChatCompletionService {
	transport := f.Transport("caller.test").(*http.Transport)
	transport.DisableCompression = false
	c := openai.NewClient(option.WithBaseURL(n.URL()+"/via/openai/v1"), option.WithAPIKey("key"), option.WithMaxRetries(0),
		option.WithHeader("X-Aqueduct-Token", token), option.WithHTTPClient(&http.Client{Transport: transport}))
	return &c.Chat.Completions
}

var question = openai.ChatCompletionNewParams{Model: "model", Messages: []openai.ChatCompletionMessageParamUnion{openai.UserMessage("Count.")}}

func TestOpenAIClientWorksAtEveryNode(t *testing.T) {
	for _, compress := range []bool{false, true} {
		t.Run(fmt.Sprint("gzip=", compress), func(t *testing.T) {
			nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
				p := &flakyProvider{compress: compress}
				p.wait.Store("20")
				for _, n := range startCluster(t, f, p) {
					var resp *http.Response
					got, err := completions(f, n).New(t.Context(), question, option.WithResponseInto(&resp))
					if err != nil || got.Choices[0].Message.Content != "one two" || resp.Uncompressed != compress {
						t.Fatalf("node %s: got %+v, %v", n.Name, got, err)
					}
					stream := completions(f, n).NewStreaming(t.Context(), question)
					text, start := "", time.Now()
					for stream.Next() {
						text += fmt.Sprint(stream.Current().Choices[0].Delta.Content, "@", time.Since(start).Round(time.Second))
					}
					if err := errors.Join(stream.Err(), stream.Close()); err != nil || text != "one@0s two@1s" {
						t.Errorf("node %s: streamed %q, %v", n.Name, text, err)
					}
				}
			})
		})
	}
}

func TestOpenAIClientUnderstandsTheErrorsOfTheProviderAndTheNode(t *testing.T) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		p := new(flakyProvider)
		p.wait.Store("600")
		for i, n := range startCluster(t, f, p) {
			_, err := completions(f, n).New(t.Context(), question)
			if e, ok := errors.AsType[*openai.Error](err); !ok || e.StatusCode != 429 || e.Code != []string{"rate_limit_exceeded", "max_wait"}[i] {
				t.Errorf("node %s: got %v", n.Name, err)
			}
			_, err = completions(f, n).New(t.Context(), question, option.WithHeaderDel("X-Aqueduct-Token"))
			if e, ok := errors.AsType[*openai.Error](err); !ok || e.StatusCode != 401 || e.Message == "" {
				t.Errorf("node %s: without a token, got %T %v", n.Name, err, err)
			}
		}
	})
}
