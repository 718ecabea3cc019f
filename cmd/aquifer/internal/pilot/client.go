package pilot

import (
	"bytes"
	"context"
	"io"
	"math/rand/v2"
	"net/http"
	"strconv"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// The retry policy of the OpenAI and Anthropic SDKs.
const (
	firstBackoff  = 500 * time.Millisecond
	maxBackoff    = 8 * time.Second
	backoffJitter = 0.25        // the largest part of a backoff that jitter removes
	maxRetryAfter = time.Minute // a longer stated wait is replaced by the backoff
)

// outcome is how a request or an attempt ended: one of the constants, or "HTTP" and a status other than 2xx.
type outcome string

const (
	outcomeOK      outcome = "ok"
	outcomeTimeout outcome = "timeout"
	outcomeBroken  outcome = "connection error"
)

func outcomeOf(status int) outcome {
	if status/100 == 2 {
		return outcomeOK
	}
	return outcome("HTTP " + strconv.Itoa(status))
}

// span is a request with all its retries, or one attempt at the backend. Times count from the start of the burst.
type span struct {
	start, end time.Duration
	outcome    outcome
	tokens     int // the output tokens that the response to a request reports
}

// client sends the plan's request and retries it as an SDK does. It follows no redirect.
type client struct {
	plan      Plan
	url       string
	retries   int
	token     string // the node's token; empty in the direct burst
	transport http.RoundTripper
}

// newClient returns a client that sends to the backend's path and query under base.
func (p *pilot) newClient(base string) *client {
	// Without keep-alive, net/http never repeats a request by itself.
	transport := &http.Transport{DialContext: p.env.Deps.Dial, DisableKeepAlives: true}
	return &client{plan: p.Plan, url: base + p.backend.RequestURI(), retries: p.Retries, transport: transport}
}

// call sends the i-th request of a burst until it succeeds, runs out of retries or times out.
func (c *client) call(ctx context.Context, i int, epoch time.Time) span {
	ctx, cancel := context.WithTimeout(ctx, c.plan.Timeout)
	defer cancel()
	start := time.Since(epoch)
	jitter := rand.New(rand.NewPCG(uint64(i), 1))
	for retry := 0; ; retry++ {
		var tail responseTail
		status, header, err := c.send(ctx, i, &tail)
		result := outcomeOf(status)
		if err != nil {
			result = outcomeBroken
		}
		again := result != outcomeOK && retry < c.retries && (err != nil || retryable(status, header))
		if again && ctxtime.Sleep(ctx, retryDelay(header, retry, jitter.Float64())) {
			continue
		}
		if (again || err != nil) && ctx.Err() != nil {
			result = outcomeTimeout
		}
		return span{start: start, end: time.Since(epoch), outcome: result, tokens: tail.outputTokens()}
	}
}

// send makes one attempt and copies the whole response body to w.
func (c *client) send(ctx context.Context, i int, w io.Writer) (status int, header http.Header, err error) {
	body := c.plan.Body
	if c.plan.ChatModel != "" {
		body = chatBody(c.plan.ChatModel, i)
	}
	req, err := http.NewRequestWithContext(ctx, c.plan.Method, c.url, bytes.NewReader(body))
	if err != nil {
		return 0, nil, err
	}
	req.Header.Set("User-Agent", "aquifer-pilot")
	if c.plan.ChatModel != "" {
		req.Header.Set("Content-Type", "application/json")
	}
	for name, value := range c.plan.Header {
		req.Header.Set(name, value)
	}
	if c.token != "" {
		req.Header.Set("X-Aqueduct-Token", c.token)
		req.Header.Set("X-Aqueduct-User-ID", tenantName(c.plan.tenantOf(i)))
	}
	resp, err := c.transport.RoundTrip(req)
	if err != nil {
		return 0, nil, err
	}
	defer resp.Body.Close()
	_, err = io.Copy(w, resp.Body)
	return resp.StatusCode, resp.Header, err
}

func retryable(status int, h http.Header) bool {
	if stated, err := strconv.ParseBool(h.Get("X-Should-Retry")); err == nil {
		return stated
	}
	return status == http.StatusRequestTimeout || status == http.StatusConflict || status == http.StatusTooManyRequests || status >= 500
}

// retryDelay returns the wait before a retry, counted from 0. random is in [0, 1).
func retryDelay(h http.Header, retry int, random float64) time.Duration {
	var seconds float64
	if ms, err := strconv.ParseFloat(h.Get("Retry-After-Ms"), 64); err == nil {
		seconds = ms / 1000
	} else if s, err := strconv.ParseFloat(h.Get("Retry-After"), 64); err == nil {
		seconds = s
	} else if date, err := http.ParseTime(h.Get("Retry-After")); err == nil {
		seconds = time.Until(date).Seconds()
	}
	if seconds > 0 && seconds <= maxRetryAfter.Seconds() {
		return time.Duration(seconds * float64(time.Second))
	}
	return time.Duration(float64(backoff.Delay(retry, firstBackoff, maxBackoff)) * (1 - backoffJitter*random))
}
