package main

import (
	"context"
	"errors"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

const (
	// earlierCalls is the number of calls for each model that make a key a used one.
	earlierCalls = 3
	// patience ends a run that hangs. It counts from the least possible time.
	patience = 3 * time.Minute
)

// A scenario is one variant of a workload.
type scenario struct {
	workload
	stream, used bool
}

func (s scenario) String() string {
	response, key := "plain", "new"
	if s.stream {
		response = "streamed"
	}
	if s.used {
		key = "used"
	}
	return strings.Join([]string{s.name, s.client.name, response, key}, "/")
}

// run makes the scenario's calls to a provider of its own, and returns an outcome for each group. With a binary, the calls
// go through a new node, so no scenario learns from another.
func (s scenario) run(ctx context.Context, drive driver, binary string) (outcomes []outcome, err error) {
	provider, models := newProvider(s.workload)
	server := httptest.NewServer(provider)
	defer server.Close()
	defer server.CloseClientConnections()
	if binary == "" {
		return s.measure(ctx, drive, server.URL, models, false)
	}
	err = harness.WithRig("", "aquifer-e2e-", func(rig *harness.Rig) error {
		addr, err := s.startRoute(ctx, rig, binary, server.URL)
		if err != nil {
			return err
		}
		outcomes, err = s.measure(ctx, drive, "http://"+addr+"/via/"+s.client.api.name, models, true)
		return err
	})
	return outcomes, err
}

// measure makes the scenario's calls to url, which is a node's route or the provider itself.
func (s scenario) measure(ctx context.Context, drive driver, url string, models []*model, viaNode bool) ([]outcome, error) {
	var network cutter
	if s.cut {
		var stop func()
		url, stop = network.start(url)
		defer stop()
	}
	b := batch{Client: s.client.name, URL: url + s.client.api.base, Key: apiKey, Stream: s.stream, Timeout: s.timeout.Seconds()}
	b.Resume = s.cut && viaNode
	if s.used {
		if err := s.useKey(ctx, drive, b); err != nil {
			return nil, err
		}
	}
	outcomes, least := make([]outcome, len(s.groups)), time.Duration(0)
	for i, g := range s.groups {
		outcomes[i].starts = models[i].measure()
		least = max(least, min(slices.Max(outcomes[i].starts), maxWait)+g.latency)
		for n := range g.calls {
			b.Calls = append(b.Calls, call{g.model, g.maxTokens, g.delay.Seconds(), g.prompt(n)})
		}
	}
	ctx, cancel := context.WithTimeoutCause(ctx, least+patience, fmt.Errorf("calls did not end within %s", (least+patience).Round(time.Second)))
	defer cancel()
	results, err := drive(ctx, b)
	if err != nil {
		return nil, err
	}
	for i, g := range s.groups {
		outcomes[i].add(g, results[:g.calls])
		outcomes[i].Counts, outcomes[i].cuts = models[i].Counts(), network.count()
		results = results[g.calls:]
	}
	return outcomes, nil
}

// useKey makes the calls that precede the measured ones on a used key.
func (s scenario) useKey(ctx context.Context, drive driver, b batch) error {
	for _, g := range s.groups {
		b.Calls = append(b.Calls, slices.Repeat([]call{{Model: g.model, MaxTokens: g.maxTokens, Prompt: g.prompt(0)}}, earlierCalls)...)
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	results, err := drive(ctx, b)
	for _, r := range results {
		if !strings.HasPrefix(r.Text, reply) {
			return errors.New("an earlier call failed: " + r.Text)
		}
	}
	return err
}
