package main

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/openai/openai-go/v3"
	"github.com/openai/openai-go/v3/option"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	aquifer "github.com/aquifer-fleet/aquifer/node/client"
)

// A batch asks a driver to make calls in parallel with one new client. All times are in seconds.
type batch struct {
	ID      int     `json:"id"`
	Client  string  `json:"client"`
	URL     string  `json:"url"`
	Key     string  `json:"key"`
	Stream  bool    `json:"stream"`
	Resume  bool    `json:"resume"`  // use our resuming transport
	Timeout float64 `json:"timeout"` // 0 keeps the SDK's default
	Calls   []call  `json:"calls"`
}

type call struct {
	Model     string  `json:"model"`
	MaxTokens int     `json:"max_tokens"`
	Delay     float64 `json:"delay"`
	Prompt    string  `json:"prompt"`
}

// A result is the outcome of a call, after the SDK's own retries.
type result struct {
	Text    string  `json:"text"`    // the response's text, or the error
	Seconds float64 `json:"seconds"` // since the call was due
}

// A driver runs a batch and returns a result for each call. It is safe for concurrent use.
type driver func(context.Context, batch) ([]result, error)

// A process is a driver in another language. It reads batches and writes results, each as one line of JSON.
type process struct {
	died chan struct{}

	mu      sync.Mutex
	input   *json.Encoder
	waiting []chan []result // by batch ID
}

// startDriver starts a process that runs until ctx ends.
func startDriver(ctx context.Context, program, script string) (driver, error) {
	cmd := exec.CommandContext(ctx, program, script)
	cmd.Stderr = os.Stderr
	// SDKs read proxies, credentials and tracing endpoints from the environment.
	cmd.Env = slices.DeleteFunc(os.Environ(), func(v string) bool { return !strings.HasPrefix(v, "PATH=") && !strings.HasPrefix(v, "HOME=") })
	cmd.Env = append(cmd.Env, "PYTHONPATH=../clients/python/src")
	in, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	out, err := cmd.StdoutPipe()
	if err != nil {
		return nil, err
	}
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	p := &process{input: json.NewEncoder(in), died: make(chan struct{})}
	go p.read(json.NewDecoder(out))
	return p.run, nil
}

func (p *process) read(output *json.Decoder) {
	defer close(p.died)
	for {
		var line struct {
			ID      int      `json:"id"`
			Results []result `json:"results"`
		}
		if output.Decode(&line) != nil {
			return
		}
		p.mu.Lock()
		p.waiting[line.ID] <- line.Results
		p.mu.Unlock()
	}
}

func (p *process) run(ctx context.Context, b batch) ([]result, error) {
	done := make(chan []result, 1)
	p.mu.Lock()
	b.ID, p.waiting = len(p.waiting), append(p.waiting, done)
	err := p.input.Encode(b)
	p.mu.Unlock()
	if err != nil {
		return nil, err
	}
	select {
	case results := <-done:
		return results, nil
	case <-p.died:
		return nil, fmt.Errorf("the driver of %s exited", b.Client)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// runOpenAIGo is the driver of the Go SDK.
func runOpenAIGo(ctx context.Context, b batch) ([]result, error) {
	options := []option.RequestOption{option.WithBaseURL(b.URL), option.WithAPIKey(b.Key)}
	if b.Timeout > 0 { // the SDK does not retry after the timeout of option.WithRequestTimeout
		options = append(options, option.WithHTTPClient(&http.Client{Timeout: seconds(b.Timeout)}))
	}
	if b.Resume {
		options = append(options, option.WithHTTPClient(&http.Client{Transport: &aquifer.ResumingTransport{}}))
	}
	c := openai.NewClient(options...)
	results, start := make([]result, len(b.Calls)), time.Now()
	var wg sync.WaitGroup
	for i, call := range b.Calls {
		wg.Go(func() {
			ctxtime.Sleep(ctx, seconds(call.Delay))
			text, err := complete(ctx, &c.Chat.Completions, call, b.Stream)
			if err != nil {
				text = err.Error()
			}
			results[i] = result{text, time.Since(start).Seconds() - call.Delay}
		})
	}
	wg.Wait()
	return results, context.Cause(ctx)
}

func complete(ctx context.Context, chat *openai.ChatCompletionService, c call, stream bool) (string, error) {
	params := openai.ChatCompletionNewParams{
		Model:               c.Model,
		MaxCompletionTokens: openai.Int(int64(c.MaxTokens)),
		Messages:            []openai.ChatCompletionMessageParamUnion{openai.UserMessage(c.Prompt)},
	}
	if !stream {
		completion, err := chat.New(ctx, params)
		if err != nil {
			return "", err
		}
		return completion.Choices[0].Message.Content, nil
	}
	chunks := chat.NewStreaming(ctx, params)
	defer chunks.Close()
	var text strings.Builder
	for chunks.Next() {
		text.WriteString(chunks.Current().Choices[0].Delta.Content)
	}
	return text.String(), chunks.Err()
}

func seconds(s float64) time.Duration { return time.Duration(s * float64(time.Second)) }
