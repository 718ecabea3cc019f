// Command tools runs real tools against simulated providers, directly and under aquifer run, and prints a Markdown table.
// It exits with status 1 if aquifer run breaks a tool, makes it pay for more calls or sends an API key to another host, or if
// --intercept misses one. It then runs coding agents through a team's route.
// Run it with .ci/e2e-tools, which installs the tools and isolates them from the network.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"slices"
	"sync"
	"syscall"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

type suite struct {
	binary, installed, pattern string
	parallel                   int

	dir       string // has a directory for each run
	providers providers
}

func main() {
	var s suite
	flag.StringVar(&s.binary, "aquifer", "", "absolute path of the aquifer binary")
	flag.StringVar(&s.installed, "installed", "", "absolute path of the directory in which the tools are installed")
	flag.StringVar(&s.pattern, "run", "", "run only the tools whose name matches this regular expression")
	flag.IntVar(&s.parallel, "parallel", 2, "number of tools that run at a time, each in all three modes")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := s.run(ctx, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "e2e-tools:", err)
		os.Exit(1)
	}
}

func (s *suite) run(ctx context.Context, out io.Writer) error {
	if s.parallel < 1 {
		return fmt.Errorf("-parallel must be at least 1, got %d", s.parallel)
	}
	tools, agents, err := selectTools(s.pattern)
	if err != nil {
		return err
	}
	ln, err := listenAs(hostsOf(allTools()), filepath.Join(s.installed, "system"))
	if err != nil {
		return err
	}
	if s.dir, err = os.MkdirTemp("", "e2e-tools-"); err != nil {
		return err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() { cancel(harness.Serve(ctx, ln, &s.providers)) }()

	comparisons := s.compareAll(ctx, tools)
	if ctx.Err() != nil {
		return errors.Join(context.Cause(ctx), os.RemoveAll(s.dir))
	}
	fmt.Fprintf(out, "\nEach cell has the calls that succeeded / the calls that the provider executed.\n\n%s\n", tableHead)
	for _, c := range comparisons {
		fmt.Fprintln(out, c.row())
	}
	if err := catchAllHosts(ctx, &s.providers); err != nil {
		return err
	}
	fmt.Fprintln(out)
	agentFailed := s.checkAgents(ctx, agents, out)
	if agentFailed || slices.ContainsFunc(comparisons, func(c comparison) bool { return len(c.faults()) > 0 }) {
		return fmt.Errorf("some tools failed; their output is in %s", s.dir)
	}
	return os.RemoveAll(s.dir)
}

func selectTools(pattern string) ([]tool, []agent, error) {
	names, err := regexp.Compile(pattern)
	if err != nil {
		return nil, nil, fmt.Errorf("-run: %w", err)
	}
	tools := slices.DeleteFunc(allTools(), func(t tool) bool { return !names.MatchString(t.name) })
	agents := slices.DeleteFunc(allAgents(), func(a agent) bool { return !names.MatchString(a.name) })
	if len(tools)+len(agents) == 0 {
		return nil, nil, fmt.Errorf("-run: no tool matches %q", pattern)
	}
	return tools, agents, nil
}

// hostsOf returns the hosts of some tools' APIs. All are served in every run, so that a misdirected API key is seen.
func hostsOf(tools []tool) (hosts []string) {
	for _, t := range tools {
		hosts = append(hosts, t.api.host)
	}
	slices.Sort(hosts)
	return slices.Compact(hosts)
}

func (s *suite) compareAll(ctx context.Context, tools []tool) []comparison {
	comparisons := make([]comparison, len(tools))
	slots := make(chan struct{}, s.parallel)
	var wg sync.WaitGroup
	for i, t := range tools {
		slots <- struct{}{}
		if ctx.Err() != nil {
			break
		}
		wg.Go(func() {
			comparisons[i] = s.compare(ctx, t)
			fmt.Fprintln(os.Stderr, comparisons[i].row())
			<-slots
		})
	}
	wg.Wait()
	return comparisons
}

// compare runs a tool in all modes at once.
func (s *suite) compare(ctx context.Context, t tool) comparison {
	c := comparison{tool: t}
	var wg sync.WaitGroup
	wg.Go(func() { c.direct = s.newRun(t, direct).measure(ctx) })
	wg.Go(func() { c.plain = s.newRun(t, plain).measure(ctx) })
	wg.Go(func() { c.intercept = s.newRun(t, intercept).measure(ctx) })
	wg.Wait()
	return c
}
