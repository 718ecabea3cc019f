package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
	"github.com/aquifer-fleet/aquifer/internal/testkit/llmsim"
)

// cacheCmd measures balancers in front of simulated inference servers that cache prompts.
type cacheCmd struct {
	nodeOptions
	Old         string        `help:"An older aquifer binary to measure too." type:"existingfile"`
	Peer        []string      `help:"The other balancers: ${enum}." enum:"haproxy,sglang-router,sglang-router-tuned,smg-tuned,dynamo-router,node-no-usage,node-on-router"`
	Workload    string        `help:"agents, documents, or the path of a trace in Mooncake's format, plain or gzipped." default:"agents"`
	Recording   string        `help:"A file of recorded sessions for the agents to replay, one JSON object on each line." type:"existingfile"`
	Load        float64       `help:"The number of agents (default 80), the questions a second (5), or how many times as fast a trace plays (1)."`
	Span        time.Duration `help:"Simulated time in which questions, a trace's calls and the light user's chats arrive." default:"10m"`
	Seed        uint64        `help:"Seed of the generated workloads." default:"1"`
	Users       int           `help:"Users among whom the workload's clients are divided." default:"1"`
	Completions bool          `help:"Send each prompt as one string to /v1/completions."`
	Unstreamed  bool          `help:"Ask for whole responses, so that the first token comes with the last."`
	MaxOutput   int           `help:"The most output tokens of a call." default:"4096"`
	Dynamo      string        `help:"Use NVIDIA Dynamo's mocker as the servers, with the model in this directory." type:"existingdir"`
	VLLM        []string      `name:"vllm" help:"Use these running vLLM servers, each as HOST:PORT. They must serve one model, without an API key."`
	Servers     int           `help:"Inference servers of each balancer." default:"4"`
	Cache       int           `help:"Tokens in each server's cache." default:"400000"`
	Details     string        `help:"What the servers report: metrics, as vLLM does, usage (cached tokens), all or none." enum:"metrics,all,usage,none" default:"metrics"`
	Speed       float64       `help:"Simulated seconds in a real one." default:"10"`
	JSON        bool          `name:"json" help:"Print JSON instead of tables."`
}

// Help returns the command's detailed help.
func (cacheCmd) Help() string {
	return `Sends the same calls through the node and each other balancer at the same time, each to its own simulated servers.
Another user asks a short question every 10 s. Times are simulated seconds, so --speed multiplies a balancer's own delays.
The node's route has only its URLs, and the default max_wait in simulated time. With one server, it has max_concurrent: auto.
haproxy must be in PATH. Run sglang-router under .ci/bench-peers. Its tuned form balances sooner, which suits agents.
Run --dynamo, smg and dynamo-router with .ci/bench-dynamo.
With --vllm, the balancers take turns at real speed, and the agents' prompts add up to 1.8 times the caches unless --load is set.
node-no-usage is a node whose clients omit include_usage. It may take 1.1 of the node's time.
node-on-router is a node in front of Dynamo's router. It may take 1.05 of that router's time.
Failed calls are reported. The exit code is 1 if the measurement failed, a balancer served no call, or a node took too long.`
}

// Validate checks the flags.
func (c *cacheCmd) Validate() error {
	if c.Users < 1 || c.Servers < 1 || c.MaxOutput < 1 || c.Span <= 0 || c.Speed <= 0 {
		return errors.New("--users, --servers, --max-output, --span and --speed must be positive")
	}
	if c.Load < 0 || c.Workload == workloadAgents && c.Load != float64(int(c.Load)) {
		return fmt.Errorf("--load must be positive, and a whole number of agents, got %v", c.Load)
	}
	if c.Recording != "" && c.Workload != workloadAgents {
		return fmt.Errorf("--recording needs --workload agents, got %s", c.Workload)
	}
	if c.Cache < llmsim.BlockTokens {
		return fmt.Errorf("--cache must be at least %d, got %d", llmsim.BlockTokens, c.Cache)
	}
	for i, peer := range c.Peer {
		if slices.Contains(c.Peer[:i], peer) {
			return fmt.Errorf("--peer names %s twice", peer)
		}
		if usesDynamoRouter(peer) && c.Dynamo == "" {
			return fmt.Errorf("--peer %s needs --dynamo", peer)
		}
	}
	return nil
}

// Run measures and reports.
func (c *cacheCmd) Run(ctx context.Context, s commandline.Streams) error {
	names := []string{contenderNode}
	if c.Old != "" {
		names = append(names, contenderOld)
	}
	names = append(names, c.Peer...)

	rep := cacheReport{Machine: thisMachine(), RealServers: len(c.VLLM) > 0}
	measure := c.measureSimulated
	if rep.RealServers {
		measure = c.measureVLLM
	}
	var err error
	if rep.Contenders, err = measure(ctx, names, s.Err); err != nil {
		return err
	}
	if c.JSON {
		return errors.Join(writeIndented(s.Out, rep), rep.check(s.Err))
	}
	return errors.Join(rep.write(s.Out), rep.check(s.Out))
}

// measureSimulated runs all contenders at the same time, each with its own servers.
func (c *cacheCmd) measureSimulated(ctx context.Context, names []string, progress io.Writer) ([]cacheFigures, error) {
	generator := llmsim.NewGenerator(c.Seed)
	work, err := c.workload(generator)
	if err != nil {
		return nil, err
	}
	chat := generator.Chat(c.Span)
	figures := make([]cacheFigures, len(names))
	return figures, c.withRig(func(servers rig) error {
		ctx, cancel := context.WithCancel(ctx) // stops the inference servers
		defer cancel()
		var balancers []*balancer
		for _, name := range names {
			b, err := c.startBalancer(ctx, servers, name, len(work)+len(chat))
			if err != nil {
				return fmt.Errorf("%s: %w", name, err)
			}
			balancers = append(balancers, b)
		}
		var runs sync.WaitGroup
		failures := make([]error, len(names))
		for i, b := range balancers {
			runs.Go(func() { figures[i], failures[i] = b.measure(ctx, work, chat, progress) })
		}
		runs.Wait()
		return errors.Join(failures...)
	})
}
