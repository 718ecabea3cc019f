package llmsim

import (
	"compress/gzip"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const chatPath = "/v1/chat/completions"

func newServer(f Format, l Limiter, generation time.Duration) (*Server, *Model) {
	m := &Model{Limiter: l, Generate: func(c *Call) {
		c.Text, c.InputTokens = []string{`"quoted`, ` text"`}, 77
		c.Generation += generation
		c.Gzip = c.Prompt == "gzip"
	}}
	return &Server{Format: f, APIKey: "key", Models: map[string]*Model{"m": m}}, m
}

func post(ctx context.Context, h http.Handler, path, body string, header ...string) *httptest.ResponseRecorder {
	w, r := httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, http.MethodPost, path, strings.NewReader(body))
	r.Header.Set("Authorization", "Bearer key")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	h.ServeHTTP(w, r)
	return w
}

func TestFormatsEncodeTextAndUsageAsJSON(t *testing.T) {
	const plain, stream = `{"model":"m"}`, `{"model":"m","stream":true,"stream_options":{"include_usage":true}}`
	for _, c := range []struct {
		format           Format
		path, body, want string
		events           int
	}{
		{OpenAI{}, chatPath, plain, `"prompt_tokens":77`, 0},
		{OpenAI{}, chatPath, stream, `"prompt_tokens":77`, 5},
		{OpenAI{}, chatPath, `{"model":"m","stream":true}`, "[DONE]", 4},
		{Anthropic{}, "/v1/messages", plain, `"input_tokens":77`, 0},
		{Anthropic{}, "/v1/messages", stream, `"input_tokens":77`, 7},
		{Gemini{}, "/v1beta/models/m:generateContent", "{}", `"promptTokenCount":77`, 0},
		{Gemini{}, "/v1beta/models/m:streamGenerateContent?alt=sse", "{}", `"promptTokenCount":77`, 2},
		{GitHub{}, "/repos/example/m/issues", "", `"title"`, 0},
	} {
		s, _ := newServer(c.format, nil, 0)
		got := post(t.Context(), s, c.path, c.body).Body.String()
		if !strings.Contains(got, c.want) || !strings.Contains(got, ` text\""`) || strings.Count(got, "data: ") != c.events {
			t.Errorf("%s %s: got %s, want %s and %d events", c.path, c.body, got, c.want, c.events)
		}
		for line := range strings.Lines(got) {
			data, isEvent := strings.CutPrefix(line, "data: ")
			if (isEvent || c.events == 0) && data != "[DONE]\n" && !json.Valid([]byte(data)) {
				t.Errorf("%s: not JSON: %s", c.path, data)
			}
		}
	}
}

func TestWrongRequestsAreNotCounted(t *testing.T) {
	s, m := newServer(OpenAI{}, nil, 0)
	for want, w := range map[string]*httptest.ResponseRecorder{
		`unknown path "/other"`: post(t.Context(), s, "/other", `{"model":"m"}`),
		"wrong API key":         post(t.Context(), s, chatPath, `{"model":"m"}`, "Authorization", "Bearer other"),
		"read the body":         post(t.Context(), s, chatPath, "{"),
		`unknown model "other"`: post(t.Context(), s, chatPath, `{"model":"other"}`),
	} {
		if w.Code/100 != 4 || !strings.Contains(w.Body.String(), want) {
			t.Errorf("got %d %s, want %s", w.Code, w.Body, want)
		}
	}
	if m.Counts() != (Counts{}) {
		t.Errorf("counted %+v", m.Counts())
	}
}

func TestGzipMustBeAccepted(t *testing.T) {
	const body = `{"model":"m","messages":[{"content":"gzip"}]}`
	s, _ := newServer(OpenAI{}, nil, 0)
	if w := post(t.Context(), s, chatPath, body); w.Code != http.StatusNotAcceptable {
		t.Errorf("got %d without Accept-Encoding", w.Code)
	}
	z, err := gzip.NewReader(post(t.Context(), s, chatPath, body, "Accept-Encoding", "gzip, br").Body)
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(z); err != nil || !json.Valid(got) {
		t.Errorf("got %s, %v", got, err)
	}
}

func TestQuotaGrantsRequestsNoEarlierThanItPredicts(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		check := func(name string, requests, tokens Limit, calls int, want time.Duration) {
			q, start := &Quota{Style: OpenAI{}, Requests: requests, Tokens: tokens}, time.Now()
			predicted := q.Wait(calls, calls*1000)
			for granted := 0; granted < calls; {
				if q.Admit(&Call{MaxTokens: 1000, Header: http.Header{}}) == nil {
					granted++
				} else {
					time.Sleep(q.Wait(1, 1000) + time.Microsecond)
				}
			}
			if took := time.Since(start).Round(time.Second); predicted != want || took != want {
				t.Errorf("%s: predicted %s, took %s, want %s", name, predicted, took, want)
			}
		}
		check("request bucket", PerMinute(60), PerMinute(1e6), 90, 30*time.Second)
		check("token bucket", PerMinute(500), PerMinute(20_000), 30, 30*time.Second)
		check("fixed window", Window(15, time.Minute, 20*time.Second).Spent(5), PerMinute(1e6), 26, 80*time.Second)
	})
}

func TestAnyStyleCombinesWithAFormat(t *testing.T) {
	for _, c := range []struct {
		style               LimitStyle
		status              int
		header, value, body string
	}{
		{OpenAI{}, 429, "Retry-After-Ms", "20000", "on requests per min"},
		{Anthropic{}, 429, "Anthropic-Ratelimit-Requests-Reset", "2000-01-01T00:00:20Z", "rate_limit_error"},
		{Gemini{}, 429, "Retry-After", "", `"retryDelay":"20s"`},
		{GitHub{}, 403, "X-Ratelimit-Used", "1", "API rate limit exceeded"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s, m := newServer(OpenAI{}, &Quota{Style: c.style, Requests: Window(1, time.Minute, 20*time.Second), Tokens: PerMinute(1)}, 0)
			post(t.Context(), s, chatPath, `{"model":"m"}`)
			w := post(t.Context(), s, chatPath, `{"model":"m"}`)
			if w.Code != c.status || w.Header().Get(c.header) != c.value || !strings.Contains(w.Body.String(), c.body) {
				t.Errorf("%T: got %d %v %s", c.style, w.Code, w.Header(), w.Body)
			}
			if m.Counts() != (Counts{Executed: 1, Rejected: 1}) {
				t.Errorf("%T: counted %+v", c.style, m.Counts())
			}
		})
	}
}

func TestAbortedCallsAreCountedAndFreeTheCache(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, m := newServer(OpenAI{}, NewKVCache(), time.Minute)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		var calls sync.WaitGroup
		for range 100 {
			calls.Go(func() { post(ctx, s, chatPath, `{"model":"m"}`) })
		}
		calls.Wait()
		if c := m.Counts(); c.Executed < 25 || c.Executed > 40 || c.Aborted != c.Executed || c.Rejected != 100-c.Executed {
			t.Errorf("counted %+v, want about 32 calls executed and aborted", c)
		}
		load := post(t.Context(), s, chatPath, `{"model":"m"}`).Header().Get("Endpoint-Load-Metrics")
		if !strings.Contains(load, "=0.0") {
			t.Errorf("a single call reports %q", load)
		}
	})
}
