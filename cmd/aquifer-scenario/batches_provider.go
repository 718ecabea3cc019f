package main

import (
	"context"
	"encoding/base64"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

const (
	batchAPIKey, batchModel = "sk-batch", "model"
	// A call's latency is random, so that lines finish out of order.
	minLatency, maxLatency = 100 * time.Millisecond, 300 * time.Millisecond
	// recordingTime is how long a call still counts as in flight after its response was sent, because the node has to store it.
	recordingTime = 250 * time.Millisecond
)

// period is a span of time.
type period struct{ from, to time.Time }

func (p period) overlaps(q period) bool { return p.from.Before(q.to) && q.from.Before(p.to) }

// batchProvider simulates OpenAI with a limit on requests. It responds with the prompt, and records each call that it charges for.
type batchProvider struct {
	llmsim.Model
	quota   llmsim.Quota
	url     string
	stop    func() error
	padding string // follows the prompt in the response to a line

	mu      sync.Mutex          // guards the following fields
	calls   map[string][]period // by the prompt's first word
	excused []period            // a call that was in flight during one of these may be repeated
}

// newBatchProvider starts a provider whose token bucket is full.
func newBatchProvider(rpm, paddingBytes int) (*batchProvider, error) {
	ln, err := listen("127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	p := &batchProvider{url: "http://" + ln.Addr().String(), calls: make(map[string][]period)}
	p.quota = llmsim.Quota{Style: llmsim.OpenAI{}, Requests: llmsim.PerMinute(rpm), Tokens: llmsim.PerMinute(1000 * rpm)}
	p.Limiter, p.Generate, p.padding = &p.quota, p.generate, noise(paddingBytes)
	p.stop = serve(ln, &llmsim.Server{Format: llmsim.OpenAI{}, APIKey: batchAPIKey, Models: map[string]*llmsim.Model{batchModel: &p.Model}})
	return p, nil
}

func (p *batchProvider) generate(c *llmsim.Call) {
	c.Text, c.InputTokens, c.OutputTokens = []string{c.Prompt}, len(c.Prompt)/4, len(c.Prompt)/4
	if p.padding != "" && strings.HasPrefix(c.Prompt, "line-") {
		c.Text = append(c.Text, p.padding)
	}
	c.Delay = minLatency + rand.N(maxLatency-minLatency)
	line, _, _ := strings.Cut(c.Prompt, " ")
	p.mu.Lock()
	defer p.mu.Unlock()
	p.calls[line] = append(p.calls[line], period{time.Now(), time.Now().Add(c.Delay + recordingTime)})
}

// noise returns text that a store cannot compress.
func noise(bytes int) string {
	raw := make([]byte, bytes/4*3)
	_, _ = rand.NewChaCha8([32]byte{}).Read(raw) // never fails
	return base64.StdEncoding.EncodeToString(raw)
}

// paidLines returns the number of lines with at least one call.
func (p *batchProvider) paidLines() int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.calls)
}

// excuse allows a repeat of the calls that have been in flight since the given time, and of those that are still arriving.
func (p *batchProvider) excuse(since time.Time) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.excused = append(p.excused, period{since, time.Now().Add(recordingTime)})
}

// repeats returns the number of calls that were repeated, and the lines of those that have no excuse.
func (p *batchProvider) repeats() (n int, unexcused []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for line, calls := range p.calls {
		for _, call := range calls[:len(calls)-1] {
			n++
			if !slices.ContainsFunc(p.excused, call.overlaps) {
				unexcused = append(unexcused, line)
			}
		}
	}
	return n, unexcused
}

// paid returns the number of calls so far.
func (p *batchProvider) paid() (n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, calls := range p.calls {
		n += len(calls)
	}
	return n
}

// awaitPaid waits for the given number of calls.
func (p *batchProvider) awaitPaid(calls int) step {
	return func(ctx context.Context) (err error) {
		for err == nil && p.paid() < calls {
			err = pause(ctx, 10*time.Millisecond)
		}
		return err
	}
}
