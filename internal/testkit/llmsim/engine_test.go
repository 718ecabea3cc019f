package llmsim

import (
	"context"
	"encoding/json"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// ask sends a prompt of n consecutive blocks, and returns the tokens that were cached and the call's duration.
func ask(ctx context.Context, e *Engine, first, n, output int) (cached int, took time.Duration) {
	turn := Turn{InputTokens: n * BlockTokens, OutputTokens: output}
	for i := range n {
		turn.Blocks = append(turn.Blocks, first+i)
	}
	path, body := turn.Request(true, false)
	before, start := e.Totals(), time.Now()
	post(ctx, e, path, string(body))
	return e.Totals().CachedTokens - before.CachedTokens, time.Since(start)
}

func TestEngineEvictsTheEndOfTheOldestPrompt(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := NewEngine(EngineOptions{CacheTokens: 25 * BlockTokens})
		_, cold := ask(t.Context(), e, 0, 10, 1)
		if cached, warm := ask(t.Context(), e, 0, 10, 1); cached != 10*BlockTokens || cold < 460*time.Millisecond || warm > cold/30 {
			t.Errorf("a repeat had %d cached tokens, and took %v after %v", cached, warm, cold)
		}
		ask(t.Context(), e, 100, 10, 1)
		ask(t.Context(), e, 200, 8, 1) // needs 9 blocks with its output, and 5 are free
		if cached, _ := ask(t.Context(), e, 0, 10, 1); cached != 6*BlockTokens {
			t.Errorf("%d tokens stayed cached, want 6 blocks", cached)
		}
	})
}

func TestEngineBatchesTheCallsThatFit(t *testing.T) {
	for blocks, want := range map[int]time.Duration{8: 12 * time.Second, 4: 24 * time.Second} {
		synctest.Test(t, func(t *testing.T) {
			e, start := NewEngine(EngineOptions{CacheTokens: blocks * BlockTokens}), time.Now()
			var calls sync.WaitGroup
			for i := range 2 {
				calls.Go(func() { ask(t.Context(), e, 10*i, 2, 1000) })
			}
			calls.Wait()
			if took := time.Since(start); took.Truncate(time.Second) != want {
				t.Errorf("two calls of 4 blocks took %v in a cache of %d, want %v", took, blocks, want)
			}
		})
	}
}

func TestEngineFreesTheBlocksOfAnAbortedCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := NewEngine(EngineOptions{CacheTokens: 4 * BlockTokens})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		ask(ctx, e, 0, 2, 1000)
		if _, took := ask(t.Context(), e, 10, 2, 1); took > time.Second || e.Totals().Calls != 1 {
			t.Errorf("the next call took %v, and the totals are %+v", took, e.Totals())
		}
	})
}

func TestEngineServesBothAPIsStreamedOrNot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		e := NewEngine(EngineOptions{APIKey: "key", CachedTokens: true})
		turn := Turn{Blocks: []int{1, 2, 3}, SystemBlocks: 1, InputTokens: 1100, OutputTokens: 40}
		for i := range 4 {
			path, body := turn.Request(i%2 == 0, i >= 2)
			got := post(t.Context(), e, path, string(body)).Body.String()
			if strings.Count(got, OutputToken) != 40 || strings.Contains(got, `"cached_tokens":1024`) != (i > 0) {
				t.Errorf("call %d got %s", i, got)
			}
			for event := range strings.SplitSeq(strings.TrimSuffix(got, "\n\ndata: [DONE]\n\n"), "\n\n") {
				if !json.Valid([]byte(strings.TrimPrefix(event, "data: "))) {
					t.Errorf("call %d got the invalid event %q", i, event)
				}
			}
		}
	})
}

func TestEngineOptionsSelectWhatItServes(t *testing.T) {
	locked := EngineOptions{APIKey: "other", Metrics: true, CacheTokens: 10 * BlockTokens}
	for _, c := range []struct {
		options    EngineOptions
		path, body string
		status     int
		want       string
	}{
		{EngineOptions{}, "/v1/models", "", http.StatusOK, `"owned_by":"vllm"`},
		{EngineOptions{}, "/metrics", "", http.StatusNotFound, "Not Found"},
		{EngineOptions{}, chatPath, "{}", http.StatusOK, `"completion_tokens":16,"prompt_tokens_details":null`},
		{EngineOptions{}, chatPath, `{"max_tokens":400000}`, http.StatusBadRequest, "maximum context length"},
		{locked, "/v1/models", "", http.StatusUnauthorized, "Unauthorized"},
		{locked, "/metrics", "", http.StatusOK, `num_gpu_blocks="10"`},
	} {
		synctest.Test(t, func(t *testing.T) {
			if w := post(t.Context(), NewEngine(c.options), c.path, c.body); w.Code != c.status || !strings.Contains(w.Body.String(), c.want) {
				t.Errorf("%s with %+v: got %d %s", c.path, c.options, w.Code, w.Body)
			}
		})
	}
}
