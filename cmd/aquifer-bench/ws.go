package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// wsCmd measures WebSocket sessions through a node against a proxy that records nothing, or against Centrifugo.
type wsCmd struct {
	nodeOptions
	cpuLimit
	Peer     string        `help:"The baseline: bare, or centrifugo, which needs .ci/bench-peers." enum:"bare,centrifugo" default:"bare"`
	Stores   []string      `help:"Transcript stores to measure." enum:"pebble,valkey" default:"pebble,valkey"`
	Idle     int           `help:"Idle sessions. A tenth of them is measured first." default:"5000"`
	IdleFor  time.Duration `help:"How long they idle. A multiple of the node's ping interval counts all pings alike." default:"40s"`
	C        int           `name:"c" help:"Active sessions, each with one command in flight." default:"64"`
	Duration time.Duration `help:"How long each proxy is loaded in a round." default:"5s"`
	Rounds   int           `help:"Rounds; in each one every proxy is loaded once." default:"5"`
	JSON     bool          `name:"json" help:"Print JSON instead of tables."`

	syncValkey bool
}

// Help returns the command's detailed help.
func (wsCmd) Help() string {
	return `Measures the memory and CPU of idle sessions and the rate of recorded messages, for a node with each
transcript store, through a route, which records nothing, and for a bare proxy on the same library.
It also times how all recorded sessions reconnect at once. With --peer centrifugo, that is the baseline.
The stores run with the default limits, which --env can raise.
The exit code is 1 only if the measurement failed, a session was closed, or a message was lost, repeated or reordered.`
}

// Validate checks the flags.
func (c *wsCmd) Validate() error {
	switch {
	case c.Idle < 10:
		return fmt.Errorf("--idle must be at least 10, got %d", c.Idle)
	case c.C < 1 || c.Rounds < 1:
		return errors.New("--c and --rounds must be at least 1")
	case c.Peer == wsCentrifugo && c.Processors != 0:
		return errors.New("--peer centrifugo cannot be combined with --processors")
	case c.IdleFor <= 0 || c.Duration <= 0:
		return errors.New("--idle-for and --duration must be positive")
	}
	return nil
}

// Run measures and reports.
func (c *wsCmd) Run(ctx context.Context, s commandline.Streams) error {
	rep := wsReport{Machine: thisMachine()}
	proxies := append([]string{c.Peer}, c.Stores...)
	if c.Peer == wsBare {
		proxies = append(proxies, wsRoute)
	} else if err := centrifugo.check(); err != nil {
		return fmt.Errorf("--peer centrifugo: %w", err)
	}
	for _, name := range proxies {
		result := wsResult{Proxy: name}
		fmt.Fprintf(s.Err, "%s: %d idle sessions\n", name, c.Idle)
		if err := c.withProxy(ctx, name, func(stage *wsRig) error { return c.measureIdle(ctx, stage, &result) }); err != nil {
			return err
		}
		rep.Results = append(rep.Results, result)
	}
	if err := c.measureRounds(ctx, rep.Results, s.Err); err != nil {
		return err
	}
	rep.Checks = wsChecks(rep.Results)
	if c.JSON {
		return writeIndented(s.Out, rep)
	}
	return rep.write(s.Out)
}

func (c *wsCmd) measureIdle(ctx context.Context, s *wsRig, result *wsResult) error {
	// One session is opened before the baseline, so that one-time allocations are not counted.
	if err := s.load.grow(ctx, 1); err != nil {
		return err
	}
	base, err := s.memory(ctx)
	if err != nil {
		return err
	}
	for _, n := range []int{c.Idle / 10, c.Idle} {
		if err := s.load.grow(ctx, 1+n); err != nil {
			return err
		}
		used, err := s.cpuDuring(func() error {
			ctxtime.Sleep(ctx, c.IdleFor)
			return ctx.Err()
		})
		if err != nil {
			return err
		}
		m, err := s.memory(ctx)
		if err != nil {
			return err
		}
		result.Idle = append(result.Idle, wsIdle{
			Sessions: n, Cores: used.Seconds() / c.IdleFor.Seconds(),
			RSS: float64(m.rss-base.rss) / float64(n), Live: float64(m.live-base.live) / float64(n),
		})
	}
	_, _, err = s.load.saturate(ctx, 0)               // every session must have survived
	if err == nil && s.load.sessions[0].epoch != "" { // the proxy has a history
		result.Reconnect, err = c.measureReconnects(ctx, s)
	}
	return err
}

// measureRounds loads the proxies in turn, so that a drift of the machine's speed affects all alike.
// The first result is the baseline's.
func (c *wsCmd) measureRounds(ctx context.Context, results []wsResult, progress io.Writer) error {
	rates, ratios, costs := make([][]float64, len(results)), make([][]float64, len(results)), make([][]float64, len(results))
	for round := range c.Rounds {
		for i, r := range results {
			var rate, cost float64
			err := c.withProxy(ctx, r.Proxy, func(s *wsRig) (err error) {
				rate, cost, err = c.measureActive(ctx, s)
				return err
			})
			if err != nil {
				return err
			}
			fmt.Fprintf(progress, "round %d, %s: %.0f messages/s, CPU %.1f µs each\n", round+1, r.Proxy, rate, cost)
			rates[i], costs[i] = append(rates[i], rate), append(costs[i], cost)
			ratios[i] = append(ratios[i], rate/rates[0][round])
		}
	}
	for i := range results {
		results[i].Rate, results[i].Ratio, results[i].CPUMicros = spreadOf(rates[i]), spreadOf(ratios[i]), spreadOf(costs[i])
		if c.Peer == wsBare {
			results[i].ToBare = results[i].Ratio
		}
	}
	return nil
}

// measureActive returns messages a second, and microseconds of CPU a message.
func (c *wsCmd) measureActive(ctx context.Context, s *wsRig) (rate, cpuMicros float64, err error) {
	if err := s.load.grow(ctx, c.C); err != nil {
		return 0, 0, err
	}
	if _, _, err := s.load.saturate(ctx, c.Duration/10); err != nil { // warm-up
		return 0, 0, err
	}
	var commands int64
	var took time.Duration
	used, err := s.cpuDuring(func() (err error) {
		commands, took, err = s.load.saturate(ctx, c.Duration)
		return err
	})
	if err != nil {
		return 0, 0, err
	}
	messages := float64(commands * messagesPerCommand)
	return messages / took.Seconds(), float64(used.Microseconds()) / messages, nil
}

// cpuDuring returns the CPU time that the proxy and its Valkey use while work runs.
func (s *wsRig) cpuDuring(work func() error) (time.Duration, error) {
	before, err := s.cpu()
	if err != nil {
		return 0, err
	}
	if err := work(); err != nil {
		return 0, err
	}
	after, err := s.cpu()
	return after - before, err
}
