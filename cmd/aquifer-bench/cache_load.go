package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

// callTimeout ends a call that hangs. It is simulated time.
const callTimeout = time.Hour

// callResult describes a call in simulated seconds.
type callResult struct {
	firstToken, latency float64
	err                 error
}

// measure runs the workload and the light user's chat side by side.
func (b *balancer) measure(ctx context.Context, work, chat []llmsim.Script, progress io.Writer) (cacheFigures, error) {
	defer b.client.CloseIdleConnections()
	chatted, start := make(chan []callResult), time.Now()
	go func() { chatted <- b.play(ctx, chat, func(int) string { return "light" }) }()
	calls := b.play(ctx, work, func(client int) string { return fmt.Sprint("user-", client%b.options.Users) })
	finished := b.secondsSince(start)
	chats := <-chatted
	if ctx.Err() != nil {
		return cacheFigures{}, ctx.Err()
	}
	f, err := cacheFiguresOf(calls, chats, b.servers)
	if err != nil {
		return f, fmt.Errorf("servers of %s: %w", b.name, err)
	}
	f.Contender, f.Finished = b.name, finished
	if f.Mean == 0 {
		return f, fmt.Errorf("%s served no call: %s", b.name, f.FirstError)
	}
	fmt.Fprintf(progress, "%s finished after %.0f s\n", b.name, finished)
	return f, nil
}

// play runs a client for each script. A client does not repeat a failed call.
func (b *balancer) play(ctx context.Context, scripts []llmsim.Script, user func(client int) string) []callResult {
	results := make([][]callResult, len(scripts))
	var clients sync.WaitGroup
	for i, script := range scripts {
		clients.Go(func() {
			for _, turn := range script {
				if !ctxtime.Sleep(ctx, b.options.realTime(turn.Pause)) {
					return
				}
				results[i] = append(results[i], b.call(ctx, user(i), turn))
			}
		})
	}
	clients.Wait()
	return slices.Concat(results...)
}

func (b *balancer) call(ctx context.Context, user string, turn llmsim.Turn) (r callResult) {
	ctx, cancel := context.WithTimeout(ctx, b.options.realTime(callTimeout))
	defer cancel()
	path, body := b.request(turn)
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, b.url+path, bytes.NewReader(body))
	if err != nil {
		return callResult{err: err}
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("Authorization", "Bearer "+firstAPIKey)
	request.Header.Set("X-Aqueduct-User-ID", user)
	start := time.Now()
	response, err := b.client.Do(request)
	if err != nil {
		return callResult{err: err}
	}
	defer response.Body.Close()
	lines, complete := bufio.NewScanner(response.Body), false
	var text []byte // the last line that is not empty
	for lines.Scan() {
		if len(lines.Bytes()) > 0 {
			text = append(text[:0], lines.Bytes()...)
		}
		if r.firstToken == 0 && bytes.Contains(text, []byte(`"choices"`)) {
			r.firstToken = b.secondsSince(start)
		}
		complete = complete || bytes.Contains(text, []byte(`"finish_reason":"`))
	}
	r.latency = b.secondsSince(start)
	if response.StatusCode != http.StatusOK || r.firstToken == 0 || !complete {
		r.err = fmt.Errorf("got %s, ending in %.300s", response.Status, text)
	}
	r.err = errors.Join(r.err, lines.Err())
	return r
}

func (b *balancer) request(turn llmsim.Turn) (path string, body []byte) {
	turn.OutputTokens = min(turn.OutputTokens, b.options.MaxOutput)
	turn.OmitUsage = b.name == nodeNoUsage
	turn.RealModel = b.model
	if b.options.Dynamo != "" || b.model != "" { // these always generate max_tokens
		turn.MaxTokens = turn.OutputTokens
	}
	return turn.Request(!b.options.Completions, !b.options.Unstreamed)
}

func (b *balancer) secondsSince(start time.Time) float64 {
	return time.Since(start).Seconds() * b.options.Speed
}
