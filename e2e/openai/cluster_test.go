package openai_test

import (
	"errors"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// flakyProvider throttles every other request with the given Retry-After, and streams one word a second.
func flakyProvider(wait string, compress bool) *llmsim.Model {
	var requests atomic.Int64
	return &llmsim.Model{
		Limiter: llmsim.LimiterFunc(func(c *llmsim.Call) *llmsim.Rejection {
			c.Gzip = compress
			if requests.Add(1)%2 == 0 {
				return nil
			}
			return &llmsim.Rejection{Header: http.Header{"Retry-After": {wait}}, Body: `{"error":{"code":"rate_limit_exceeded"}}`}
		}),
		Generate: func(c *llmsim.Call) { c.Text, c.Generation = []string{"one", " two"}, 3*time.Second },
	}
}

// startCluster starts the provider, and two nodes with a route to the provider.
func startCluster(t *testing.T, f *nodetest.Fleet, m *llmsim.Model) []*nodetest.Node {
	t.Helper()
	serveModel(t, f, m)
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
	c := openai.NewClient(option.WithBaseURL(n.URL()+"/via/openai/v1"), option.WithAPIKey(apiKey), option.WithMaxRetries(0),
		option.WithHeader("X-Aqueduct-Token", token), option.WithHTTPClient(&http.Client{Transport: transport}))
	return &c.Chat.Completions
}

var question = openai.ChatCompletionNewParams{Model: model, Messages: []openai.ChatCompletionMessageParamUnion{openai.UserMessage("Count.")}}

func TestOpenAIClientWorksAtEveryNode(t *testing.T) {
	for _, compress := range []bool{false, true} {
		t.Run(fmt.Sprint("gzip=", compress), func(t *testing.T) {
			nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
				for _, n := range startCluster(t, f, flakyProvider("20", compress)) {
					var resp *http.Response
					got, err := completions(f, n).New(t.Context(), question, option.WithResponseInto(&resp))
					if err != nil || got.Choices[0].Message.Content != "one two" || resp.Uncompressed != compress {
						t.Fatalf("node %s: got %+v, %v", n.Name, got, err)
					}
					stream := completions(f, n).NewStreaming(t.Context(), question)
					text, start := "", time.Now()
					for stream.Next() {
						if word := stream.Current().Choices[0].Delta.Content; word != "" { // the last chunk has only the finish reason
							text += fmt.Sprint(word, "@", time.Since(start).Round(time.Second))
						}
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
		for i, n := range startCluster(t, f, flakyProvider("600", false)) {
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
