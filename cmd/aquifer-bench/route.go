package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os/exec"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

// routeCmd measures OpenAI chat calls or web requests through a named route against other proxies.
type routeCmd struct {
	nodeOptions
	Peer     []string      `help:"The other proxies: go (the standard library's), haproxy, caddy, vllm-router, litellm or portkey." enum:"go,haproxy,caddy,vllm-router,litellm,portkey" default:"go"`
	Only     string        `help:"Measure only the node or only the peers." enum:"both,node,peer" default:"both"`
	C        int           `name:"c" help:"Clients, each with one call in flight." default:"64"`
	Sizes    []int         `help:"Sizes of the request body in KB (default: 1,100,1000), or with --web of the page (default: 1,30,300)."`
	Keys     int           `help:"API keys over which the calls are spread." default:"1"`
	Streams  int           `help:"Measure this many concurrent event streams instead of calls."`
	Events   int           `help:"Events a second in each stream." default:"50"`
	HTTP2    bool          `name:"http2" help:"The target serves TLS and HTTP/2."`
	Web      bool          `help:"Load pages of those sizes at a route's own port, as behind aquifer proxy, instead of making chat calls."`
	Scale    bool          `help:"Measure the node alone, with 200 and 2,000 streams and with 1,000 and 10,000 API keys."`
	Duration time.Duration `help:"How long each proxy is measured in a round, after a warm-up." default:"5s"`
	Rounds   int           `help:"Rounds; in each one every proxy is measured once." default:"5"`
	JSON     bool          `name:"json" help:"Print JSON instead of text."`
}

// Help returns the command's detailed help.
func (routeCmd) Help() string {
	return `Sends OpenAI chat calls through a route with default settings and through each peer, in alternating rounds.
Reports the rate, latency, CPU time and memory of each. The goals apply to haproxy, caddy, vllm-router and --scale.
With --web, a page of over 1 KB is also sent in chunks. haproxy and caddy must be in PATH.
Run vllm-router, litellm and portkey under .ci/bench-peers.
The exit code is 1 only if the measurement failed, a response was wrong or the node did not count the tokens.`
}

// Validate checks the flags.
func (c *routeCmd) Validate() error {
	if c.C < 1 || c.Keys < 1 || c.Events < 1 || c.Rounds < 1 || c.Duration <= 0 {
		return errors.New("--c, --keys, --events, --rounds and --duration must be positive")
	}
	if c.Streams < 0 {
		return fmt.Errorf("--streams must not be negative, got %d", c.Streams)
	}
	if c.Scale && (c.Streams > 0 || c.Keys > 1 || c.Only == "peer") {
		return errors.New("--scale cannot be combined with --streams, --keys or --only peer")
	}
	if c.Web && (c.Streams > 0 || c.Keys > 1 || c.HTTP2 || c.Scale) {
		return errors.New("--web cannot be combined with --streams, --keys, --http2 or --scale")
	}
	for i, peer := range c.Peer {
		if slices.Contains(c.Peer[:i], peer) {
			return fmt.Errorf("--peer names %s twice", peer)
		}
		if peer == caddy && !c.Web {
			return errors.New("--peer caddy needs --web")
		}
		if _, isGateway := gateways[peer]; isGateway && (c.Streams > 0 || c.Keys > 1 || c.HTTP2 || c.Web) {
			return fmt.Errorf("--peer %s cannot be combined with --streams, --keys, --http2 or --web", peer)
		}
	}
	for _, size := range c.Sizes {
		if size < 1 || size > maxBody/1000 {
			return fmt.Errorf("--sizes must be between 1 and %d, got %d", maxBody/1000, size)
		}
	}
	return nil
}

// The contenders of the route command, beside its peers.
const (
	contenderDirect = "direct" // no proxy
	contenderNode   = "node"
)

// routeWorkload is a closed loop of calls, or a number of streams.
type routeWorkload struct {
	BodyKB  int  `json:"body_kb"`
	Keys    int  `json:"keys"`
	Streams int  `json:"streams,omitzero"`
	Events  int  `json:"events_per_second,omitzero"` // of each stream
	Web     bool `json:"web,omitzero"`               // BodyKB is the size of a page
	Chunked bool `json:"chunked,omitzero"`           // the page has no Content-Length
}

func (w routeWorkload) String() string {
	name := fmt.Sprintf("%d KB", w.BodyKB)
	if w.Streams > 0 {
		name = fmt.Sprintf("%d streams at %d/s", w.Streams, w.Events)
	}
	if w.Web {
		name += " page"
	}
	if w.Chunked {
		name += ", chunked"
	}
	if w.Keys > 1 {
		name += fmt.Sprintf(", %d keys", w.Keys)
	}
	return name
}

// workloads returns the workloads that the flags select. Those of --scale come in pairs, the smaller one first.
func (c *routeCmd) workloads() (list []routeWorkload) {
	switch {
	case c.Scale:
		// Both sets of streams carry 10,000 events a second, because an event costs more CPU time in a process that is often idle.
		return []routeWorkload{
			{BodyKB: 1, Keys: 1, Streams: 200, Events: 50}, {BodyKB: 1, Keys: 1, Streams: 2000, Events: 5},
			{BodyKB: 1, Keys: 1000}, {BodyKB: 1, Keys: 10000},
		}
	case c.Streams > 0:
		return []routeWorkload{{BodyKB: 1, Keys: c.Keys, Streams: c.Streams, Events: c.Events}}
	}
	sizes := c.Sizes
	if len(sizes) == 0 {
		sizes = map[bool][]int{false: {1, 100, 1000}, true: {1, 30, 300}}[c.Web]
	}
	for _, size := range sizes {
		list = append(list, routeWorkload{BodyKB: size, Keys: c.Keys, Web: c.Web})
		if c.Web && size > 1 {
			list = append(list, routeWorkload{BodyKB: size, Keys: c.Keys, Web: true, Chunked: true})
		}
	}
	return list
}

func (c *routeCmd) contenders() []string {
	switch {
	case c.Scale || c.Only == contenderNode:
		return []string{contenderNode}
	case c.Only == "peer":
		return c.Peer
	case c.Streams > 0:
		return append([]string{contenderDirect, contenderNode}, c.Peer...)
	}
	return append([]string{contenderNode}, c.Peer...)
}

// checkPeers returns an error if a peer cannot run.
func (c *routeCmd) checkPeers() error {
	for _, peer := range c.Peer {
		if _, err := exec.LookPath(haproxy); peer == haproxy && err != nil {
			return fmt.Errorf("--peer haproxy needs HAProxy (Debian installs it in /usr/sbin): %w", err)
		}
		if _, err := exec.LookPath(caddy); peer == caddy && err != nil {
			return fmt.Errorf("--peer caddy needs Caddy: %w", err)
		}
		g, isGateway := gateways[peer]
		if !isGateway {
			continue
		}
		if err := g.check(); err != nil {
			return fmt.Errorf("--peer %s: %w", peer, err)
		}
	}
	return nil
}

// Run measures and reports.
func (c *routeCmd) Run(ctx context.Context, s commandline.Streams) error {
	if err := c.checkPeers(); err != nil {
		return err
	}
	rep := routeReport{Machine: thisMachine(), Peer: c.Peer[0], Contenders: c.contenders(), HTTP2: c.HTTP2}
	samples, err := c.runRounds(ctx, s.Err)
	if err != nil {
		return err
	}
	for i, w := range c.workloads() {
		rep.Workloads = append(rep.Workloads, summarizeRoute(w, samples[i]).withFirstPeer(rep.Peer))
	}
	if c.Scale {
		rep.Checks = scaleChecks(rep.Workloads)
	} else {
		rep.Checks = peerChecks(rep.Workloads)
	}
	if c.JSON {
		return writeIndented(s.Out, rep)
	}
	return rep.write(s.Out)
}

// runRounds returns the samples of each workload, by contender.
func (c *routeCmd) runRounds(ctx context.Context, progress io.Writer) ([]map[string][]routeSample, error) {
	samples := make([]map[string][]routeSample, len(c.workloads()))
	for i := range samples {
		samples[i] = map[string][]routeSample{}
	}
	for round := range c.Rounds {
		for i, w := range c.workloads() {
			for _, who := range c.contenders() {
				var got routeSample
				err := c.withRig(func(servers rig) (err error) {
					got, err = c.measure(ctx, servers, w, who)
					return err
				})
				if err != nil {
					return nil, fmt.Errorf("%s, %s: %w", w, who, err)
				}
				fmt.Fprintf(progress, "round %d, %s, %s: %.0f/s, proxy CPU %.1f µs each\n", round+1, w, who, got.rate, got.cpuMicros)
				samples[i][who] = append(samples[i][who], got)
			}
		}
	}
	return samples, nil
}
