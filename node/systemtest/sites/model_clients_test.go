package sites

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"io"
	"math"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// The defaults of OpenAI's SDK.
const sdkTimeout, sdkRetries = 10 * time.Minute, 2

// modelResult is the outcome of playing a workload once.
type modelResult struct {
	tallies map[*modelGroup]*modelTally
	peak    int // the most calls at the server
	server  llmsim.Totals
	counted int64 // the tokens in the contender's usage report
}

// modelTally is the outcome of a group's calls.
type modelTally struct {
	mu     sync.Mutex
	failed int
	tokens int             // of the calls that succeeded
	times  []time.Duration // until the first token if a person reads the stream, and else until the end
	lasted time.Duration   // from the group's start to the end of its last call
}

func (w *workload) play(t *testing.T, seed uint64, start contender) (result modelResult) {
	nodetest.Run(t, func(t *testing.T, f *nodetest.Fleet) {
		t.Cleanup(func() { time.Sleep(time.Minute) }) // idle connections must end before the bubble does
		server := w.server.start()
		serve(t, f.Net.MachineAt("service.test", serviceAddress), &http.Server{Handler: server})
		urls := start(t, f, &site{})
		transport := &http.Transport{DialContext: f.Net.Machine("clients").Process().Dial, IdleConnTimeout: 5 * time.Second}
		result.tallies = make(map[*modelGroup]*modelTally)
		r := newRandom(seed, timetableStream)
		var clients sync.WaitGroup
		for _, g := range w.groups {
			result.tallies[g] = new(modelTally)
			for i := range g.clients {
				c := &modelClient{modelGroup: g, number: i, random: r.fork(), url: urls[i%len(urls)], transport: transport}
				tally := result.tallies[g]
				clients.Go(func() { c.run(t.Context(), tally) })
			}
		}
		clients.Wait()
		result.peak, result.server = server.peak, server.engine.Totals()
		if api, isNode := strings.CutSuffix(urls[0], ":8088"); isNode {
			result.counted = countedTokens(t, api, transport)
		}
	})
	return result
}

func countedTokens(t *testing.T, api string, transport http.RoundTripper) (tokens int64) {
	c, err := client.New(api, transport)
	if err != nil {
		t.Fatal(err)
	}
	report, err := c.Usage(t.Context(), client.UsageQuery{})
	if err != nil {
		t.Error(err)
	}
	for _, row := range report.Usage {
		tokens += row.TotalTokens
	}
	return tokens
}

type modelClient struct {
	*modelGroup
	number    int
	random    random
	url       string
	transport *http.Transport
	messages  []string
}

func (c *modelClient) run(ctx context.Context, tally *modelTally) {
	groupStart := time.Now().Add(c.start)
	time.Sleep(c.start + c.spread*time.Duration(c.number)/time.Duration(c.clients))
	for call := range c.calls {
		if call > 0 {
			time.Sleep(seconds(c.pause.Seconds() * c.random.ExpFloat64()))
		}
		factor := math.Exp(c.variation*c.random.NormFloat64() - c.variation*c.variation/2)
		output, began := max(int(factor*float64(c.output)), 1), time.Now()
		firstToken, ok := c.call(ctx, c.nextBody(output))
		took := time.Since(began)
		if ok && c.streams && (c.kind == class || c.kind == chats) {
			took = firstToken.Sub(began)
		}
		tally.add(ok, output, took, time.Since(groupStart))
	}
}

func (t *modelTally) add(ok bool, tokens int, took, sinceStart time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.times, t.lasted = append(t.times, took), sinceStart
	if ok {
		t.tokens += tokens
	} else {
		t.failed++
	}
}

func (c *modelClient) nextBody(output int) string {
	tokens := c.growth
	if c.kind != agents || c.messages == nil {
		c.messages, tokens = nil, c.prompt
	}
	text := strings.Repeat(fmt.Sprintf("%015x ", c.random.Uint64()>>4), 1+tokens*llmsim.BytesPerToken/16)
	if c.kind == embeddings { // the engine reads prompt
		return fmt.Sprintf(`{"model":%q,"input":%[2]q,"prompt":%[2]q,"max_tokens":1}`, llmsim.EngineModel, text)
	}
	c.messages = append(c.messages, `{"role":"user","content":"`+text+llmsim.AskForTokens(output)+`."}`)
	return fmt.Sprintf(`{"model":%q,"stream":%t,"messages":[%s]}`, llmsim.EngineModel, c.streams, strings.Join(c.messages, ","))
}

// call retries as OpenAI's SDK does.
func (c *modelClient) call(ctx context.Context, body string) (firstToken time.Time, ok bool) {
	for retry := 0; ; retry++ {
		firstToken, header, ok := c.attempt(ctx, body, retry)
		if ok || retry == sdkRetries || header.Get("X-Should-Retry") == "false" {
			return firstToken, ok
		}
		wait, err := strconv.ParseFloat(header.Get("Retry-After"), 64)
		if err != nil || wait > 60 {
			wait = 0.5 * float64(1+retry)
		}
		time.Sleep(seconds(wait))
	}
}

// attempt applies the timeout to each read, as the SDK for Python does.
func (c *modelClient) attempt(ctx context.Context, body string, retry int) (firstToken time.Time, _ http.Header, ok bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := cmp.Or(c.timeout, sdkTimeout)
	timer := time.AfterFunc(timeout, cancel)
	defer timer.Stop()
	path, user := "/v1/chat/completions", c.kind
	switch c.kind {
	case embeddings:
		path = "/v1/embeddings"
	case class, chats:
		user += strconv.Itoa(c.number)
	}
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, c.url+path, strings.NewReader(body))
	req.Header = http.Header{
		"Authorization": {"Bearer " + user}, "Content-Type": {"application/json"},
		"X-Stainless-Read-Timeout": {fmt.Sprint(timeout.Seconds())}, "X-Stainless-Retry-Count": {strconv.Itoa(retry)},
	}
	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		return firstToken, nil, false
	}
	defer resp.Body.Close()
	for buffer := make([]byte, 4096); err == nil; timer.Reset(timeout) {
		var n int
		if n, err = resp.Body.Read(buffer); firstToken.IsZero() && bytes.Contains(buffer[:n], []byte(llmsim.OutputToken)) {
			firstToken = time.Now()
		}
	}
	return firstToken, resp.Header, err == io.EOF && resp.StatusCode == http.StatusOK
}
