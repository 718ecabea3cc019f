package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/child"
	"github.com/aquifer-fleet/aquifer/cmd/port"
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
func (s scenario) run(ctx context.Context, drive driver, binary string) ([]outcome, error) {
	p := newProvider(s.workload)
	server := httptest.NewServer(p)
	defer server.Close()
	defer server.CloseClientConnections()
	url := server.URL
	if binary != "" {
		addr, stop, err := startNode(ctx, binary, p.dialect.name, url)
		if err != nil {
			return nil, err
		}
		defer stop()
		url = "http://" + addr + "/via/" + p.dialect.name
	}
	b := batch{Client: s.client.name, URL: url + p.dialect.base, Key: apiKey, Stream: s.stream, Timeout: s.timeout.Seconds()}
	if s.used {
		if err := s.useKey(ctx, drive, b); err != nil {
			return nil, err
		}
	}
	outcomes, least := make([]outcome, len(s.groups)), time.Duration(0)
	for i, g := range s.groups {
		outcomes[i].starts = p.measure(g)
		least = max(least, min(slices.Max(outcomes[i].starts), maxWait)+g.latency)
		b.Calls = append(b.Calls, slices.Repeat([]call{{g.model, g.maxTokens, g.delay.Seconds()}}, g.calls)...)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, least+patience, fmt.Errorf("calls did not end within %s", (least+patience).Round(time.Second)))
	defer cancel()
	results, err := drive(ctx, b)
	if err != nil {
		return nil, err
	}
	for i, g := range s.groups {
		outcomes[i].add(g, results[:g.calls])
		outcomes[i].counts, results = p.counts(g), results[g.calls:]
	}
	return outcomes, nil
}

// useKey makes the calls that precede the measured ones on a used key.
func (s scenario) useKey(ctx context.Context, drive driver, b batch) error {
	for _, g := range s.groups {
		b.Calls = append(b.Calls, slices.Repeat([]call{{Model: g.model, MaxTokens: g.maxTokens}}, earlierCalls)...)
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

// startNode starts a node whose whole configuration is one route.
func startNode(ctx context.Context, binary, route, url string) (addr string, stop func(), err error) {
	if addr, err = port.Take(); err != nil {
		return "", nil, err
	}
	dir, err := os.MkdirTemp("", "aquifer-e2e-")
	if err != nil {
		return "", nil, err
	}
	var node *child.Process
	stop = func() {
		if node != nil {
			node.Kill()
		}
		_ = os.RemoveAll(dir) // a leftover does not affect the result
	}
	err = os.WriteFile(filepath.Join(dir, "aquifer.yaml"), fmt.Appendf(nil, "routes:\n  %s: {url: %q}\n", route, url), 0o600)
	if err == nil {
		node, err = child.Start(child.Program{
			Name: "aquifer", Path: binary, Dir: dir, Args: []string{"--config", "aquifer.yaml"}, Env: []string{"AQUIFER_LISTEN=" + addr},
		})
	}
	if err == nil {
		err = node.Await(ctx, patience, func(ctx context.Context) bool { return ready(ctx, addr) })
	}
	if err != nil {
		stop()
	}
	return addr, stop, err
}

func ready(ctx context.Context, addr string) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/ready", http.NoBody)
	if err != nil {
		return false
	}
	res, err := http.DefaultClient.Do(req)
	if err != nil {
		return false
	}
	defer res.Body.Close()
	return res.StatusCode == http.StatusOK
}
