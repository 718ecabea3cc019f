package main

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

const (
	vllmOverload = 1.8 // the agents' prompts, as a multiple of the caches
	// A prompt has between these sizes in tokens, and half of the context at most.
	minVLLMPrompt, maxVLLMPrompt = 4000, 16_000
)

// measureVLLM runs one contender after the other on the caller's servers. Each gets the same lengths and pauses, with new text.
func (c *cacheCmd) measureVLLM(ctx context.Context, names []string, progress io.Writer) ([]cacheFigures, error) {
	for i, server := range c.VLLM {
		c.VLLM[i], _, _ = strings.Cut(strings.TrimPrefix(server, "http://"), "/")
	}
	c.Servers, c.Speed = len(c.VLLM), 1
	model, cache, prompt, err := inspectVLLM(ctx, c.VLLM[0])
	if err != nil {
		return nil, fmt.Errorf("--vllm %s: %w", c.VLLM[0], err)
	}
	agents := int(cmp.Or(c.Load, vllmOverload*float64(c.Servers*cache)/float64(prompt)))
	fmt.Fprintf(progress, "%d agents send about %d tokens to %s, whose caches have %d each\n", agents, prompt, model, cache)

	figures := make([]cacheFigures, len(names))
	for i, name := range names {
		generator := llmsim.NewGenerator(c.Seed)
		generator.StartAt(int(rand.Int32()))
		work, chat := generator.ShortTasks(agents, prompt), generator.Chat(min(c.Span, time.Minute))
		err := c.withRig(func(r rig) error {
			b, err := c.startBalancer(ctx, r, name, len(work)+len(chat))
			if err != nil {
				return err
			}
			b.model = model
			figures[i], err = b.measure(ctx, work, chat, progress)
			return err
		})
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return figures, nil
}

// inspectVLLM returns a server's model, and the tokens of its cache and of a suitable prompt.
func inspectVLLM(ctx context.Context, addr string) (model string, cache, prompt int, err error) {
	get := func(path string) []byte {
		response, getErr := harness.Get(ctx, "http://"+addr+path)
		err = cmp.Or(err, getErr)
		return response.Body
	}
	list := get("/v1/models")
	models, _, _ := modelapi.ParseList(list)
	cache = modelapi.ReadCache(get).Tokens
	length := int(modelapi.ContextLength(models))
	switch {
	case err != nil:
		return "", 0, 0, err
	case len(models) == 0:
		return "", 0, 0, fmt.Errorf("the server must list a model without an API key, got %.200q", list)
	case min(cache, length) < 2*minVLLMPrompt:
		return "", 0, 0, fmt.Errorf("the cache and the context must have at least %d tokens, got %d and %d", 2*minVLLMPrompt, cache, length)
	}
	return models[0].ID, cache, min(max(cache/6, minVLLMPrompt), length/2, maxVLLMPrompt), nil
}

// attachVLLM returns a running server, whose totals count from now.
func attachVLLM(ctx context.Context, addr string) (inferenceServer, error) {
	before, err := vllmCounters(ctx, addr)
	return inferenceServer{addr: addr, totals: func() (llmsim.Totals, error) {
		after, err := vllmCounters(ctx, addr)
		added := func(name string) int { return int(after[name] - before[name]) }
		return llmsim.Totals{
			Calls: added("request_success"), PromptTokens: added("prefix_cache_queries"), CachedTokens: added("prefix_cache_hits"),
		}, err
	}}, err
}

var vllmCounter = regexp.MustCompile(`(?m)^vllm:(\w+)_total\{.*\} ([\d.e+]+)$`)

func vllmCounters(ctx context.Context, addr string) (map[string]float64, error) {
	response, err := harness.Get(ctx, "http://"+addr+"/metrics")
	sums := make(map[string]float64)
	for _, match := range vllmCounter.FindAllStringSubmatch(string(response.Body), -1) {
		value, _ := strconv.ParseFloat(match[2], 64) // only numbers match
		sums[match[1]] += value
	}
	return sums, err
}
