package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"regexp"
	"strconv"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

const dynamoBlockTokens = 64

// startDynamo starts a frontend of NVIDIA Dynamo with its simulated workers. With several workers, it routes by their caches.
func (c *cacheCmd) startDynamo(ctx context.Context, r rig, workers int) (inferenceServer, error) {
	discovery, err := os.MkdirTemp(r.Dir, "dynamo-")
	env := map[string]string{
		"DYN_DISCOVERY_BACKEND": "file", "DYN_FILE_KV": discovery, "DYN_REQUEST_PLANE": "tcp", "DYN_EVENT_PLANE": "zmq",
		"DYN_TCP_RPC_HOST": "127.0.0.1", "DYN_TCP_RESPONSE_STREAM_HOST": "127.0.0.1", "DYN_EVENT_PLANE_HOST": "127.0.0.1",
		"DYN_TOKENIZER": "fastokens", "DYN_TOKENIZER_CACHE": "1", "DYN_LOG": "warn",
	}
	mocker := thirdParty{program: "python", readyPath: "/metrics", configure: func(port, _ string) settings {
		env := maps.Clone(env)
		env["DYN_SYSTEM_PORT"] = port
		return settings{env: env, args: []string{
			"-m", "dynamo.mocker", "--model-path=" + c.Dynamo, "--model-name=" + llmsim.EngineModel, "--kv-bytes-per-token=131072",
			fmt.Sprint("--block-size=", dynamoBlockTokens), fmt.Sprint("--num-gpu-blocks-override=", c.Cache/dynamoBlockTokens),
			fmt.Sprint("--speedup-ratio=", c.Speed),
		}}
	}}
	frontend := thirdParty{program: "python", readyPath: "/v1/models/" + llmsim.EngineModel, configure: func(port, _ string) settings {
		args := []string{"-m", "dynamo.frontend", "--http-host=127.0.0.1", "--http-port=" + port}
		if workers > 1 {
			args = append(args, "--router-mode=kv")
		}
		return settings{env: env, args: args}
	}}
	if err := errors.Join(err, mocker.check()); err != nil {
		return inferenceServer{}, err
	}
	for range workers {
		if _, err := mocker.start(ctx, r, ""); err != nil {
			return inferenceServer{}, err
		}
	}
	d, err := frontend.start(ctx, r, "")
	if err != nil {
		return inferenceServer{}, err
	}
	return inferenceServer{addr: d.Addr, totals: func() (llmsim.Totals, error) { return dynamoTotals(ctx, d.Addr) }}, nil
}

var dynamoCounter = regexp.MustCompile(`(?m)^dynamo_frontend_(\w+)\{.*\} (\d+)$`)

// dynamoTotals reads a frontend's metrics, which also count the streams that report no usage.
func dynamoTotals(ctx context.Context, addr string) (llmsim.Totals, error) {
	response, err := harness.Get(ctx, "http://"+addr+"/metrics")
	if err != nil {
		return llmsim.Totals{}, err
	}
	counts := make(map[string]int)
	for _, match := range dynamoCounter.FindAllStringSubmatch(string(response.Body), -1) {
		counts[match[1]], _ = strconv.Atoi(match[2]) // only digits match
	}
	return llmsim.Totals{
		Calls:        counts["input_sequence_tokens_count"],
		PromptTokens: counts["input_sequence_tokens_sum"],
		CachedTokens: counts["cached_tokens_sum"],
	}, nil
}
