// Package openai_test tests a route with the official OpenAI client for Go, against a simulated provider and in virtual time.
package openai_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

const (
	calls             = 500
	requestsPerMinute = 500
	tokensPerMinute   = 90_000

	// routeFile is all the configuration that the node gets.
	routeFile = "routes:\n  openai: {url: \"http://provider.test\"}\n"
)

func TestRouteKeepsTheClientWithinTheProvidersLimits(t *testing.T) {
	path := filepath.Join(t.TempDir(), "aquifer.yaml")
	if err := os.WriteFile(path, []byte(routeFile), 0o600); err != nil {
		t.Fatal(err)
	}
	file, _, err := node.FromEnv([]string{"CONFIG_PATH=" + path}, "one")
	if err != nil {
		t.Fatal(err)
	}
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		p := serveProvider(t, f)
		n := f.Node("one", func(c *node.Config) { c.Routes, c.Targets = file.Routes, file.Targets })
		r := runLoad(t, f, p, option.WithBaseURL(n.URL()+"/via/openai/v1"), option.WithMaxRetries(0))
		if r.succeeded != calls || r.sawThrottling > 0 {
			t.Errorf("%d of %d calls succeeded, and the client saw %d times 429", r.succeeded, calls, r.sawThrottling)
		}
		if p.Counts().Rejected*100 >= p.attempts() {
			t.Errorf("the provider throttled %d of %d attempts, want under 1 %%", p.Counts().Rejected, p.attempts())
		}
		use := p.sustainedUse()
		if t.Logf("sustained use of the token limit: %.2f", use); !(use >= 0.9) {
			t.Error("want at least 0.9")
		}
	})
}

// The same load without a node shows that the provider's limits are real, and what the SDK's own retries achieve.
func TestClientAloneIsThrottled(t *testing.T) {
	for name, options := range map[string][]option.RequestOption{"default retries": nil, "10 retries": {option.WithMaxRetries(10)}} {
		t.Run(name, func(t *testing.T) {
			nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
				p := serveProvider(t, f)
				r := runLoad(t, f, p, append(options, option.WithBaseURL("http://provider.test/v1"))...)
				if p.Counts().Rejected*2 < p.attempts() || r.succeeded == 0 {
					t.Errorf("%d calls succeeded and %d of %d attempts were throttled, want some and most", r.succeeded, p.Counts().Rejected, p.attempts())
				}
			})
		})
	}
}

// result is what the client saw.
type result struct {
	succeeded, sawThrottling int64
}

// runLoad makes all calls at once, and then stops the provider.
func runLoad(t *testing.T, f *nodetest.Fleet, p *provider, options ...option.RequestOption) result {
	t.Helper()
	var succeeded, sawThrottling atomic.Int64
	count := func(r *http.Request, next option.MiddlewareNext) (*http.Response, error) {
		resp, err := next(r)
		if err == nil && resp.StatusCode == http.StatusTooManyRequests {
			sawThrottling.Add(1)
		}
		return resp, err
	}
	transport := f.Transport("app.test").(*http.Transport)
	transport.DisableCompression = false // as in the default transport
	client := openai.NewClient(append(options,
		option.WithAPIKey(apiKey), option.WithHTTPClient(&http.Client{Transport: transport}), option.WithMiddleware(count))...)
	start := time.Now()
	var wg sync.WaitGroup
	for i := range calls {
		wg.Go(func() {
			err := chat(t.Context(), &client, i)
			if rejected, ok := errors.AsType[*openai.Error](err); err == nil {
				succeeded.Add(1)
			} else if !ok || rejected.StatusCode != http.StatusTooManyRequests {
				t.Errorf("call %d: %v", i, err)
			}
		})
	}
	wg.Wait()
	took := time.Since(start)
	if err := p.server.Shutdown(t.Context()); err != nil {
		t.Error(err)
	}
	r := result{succeeded.Load(), sawThrottling.Load()}
	t.Logf("%d of %d calls succeeded in %.0f s; the client saw %d times 429; the provider throttled %d of %d attempts",
		r.succeeded, calls, took.Seconds(), r.sawThrottling, p.Counts().Rejected, p.attempts())
	return r
}

// chat makes call number i and checks its response. Odd calls are streamed, and half of those ask for the usage.
func chat(ctx context.Context, client *openai.Client, i int) error {
	want := fmt.Sprint("call", i)
	params := openai.ChatCompletionNewParams{
		Model:               model,
		Messages:            []openai.ChatCompletionMessageParamUnion{openai.UserMessage(want + strings.Repeat(" word", 50+i*37%450))},
		MaxCompletionTokens: openai.Int(int64(100 + i*53%300)),
	}
	var got string
	if i%2 == 0 {
		completion, err := client.Chat.Completions.New(ctx, params)
		if err != nil {
			return err
		}
		got = completion.Choices[0].Message.Content
	} else {
		params.StreamOptions.IncludeUsage = openai.Bool(i%4 == 1)
		stream := client.Chat.Completions.NewStreaming(ctx, params)
		for stream.Next() {
			for _, choice := range stream.Current().Choices {
				got += choice.Delta.Content
			}
		}
		if err := errors.Join(stream.Err(), stream.Close()); err != nil {
			return err
		}
	}
	if got != want {
		return fmt.Errorf("got %q, want %q", got, want)
	}
	return nil
}
