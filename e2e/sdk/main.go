// Command sdk runs official SDKs against simulated providers, directly and through a route, and prints a Markdown table.
// It exits with status 1 if a route gave a program fewer successes, a later result or a less useful error.
// Run it with .ci/e2e-sdk, which installs the SDKs.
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
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

type suite struct {
	binary, python, pattern string
	short, long             bool

	drivers map[string]driver
	failed  atomic.Bool
}

func main() {
	var h suite
	flag.StringVar(&h.binary, "aquifer", "", "path of the aquifer binary")
	flag.StringVar(&h.python, "python", "", "path of a Python that has the SDKs")
	flag.StringVar(&h.pattern, "run", "", "run only the scenarios whose name matches this regular expression")
	flag.BoolVar(&h.short, "short", false, "run fewer scenarios, and judge neither times nor 429s")
	flag.BoolVar(&h.long, "long", false, "add the workload that outlasts the 300 s timeout of Node's fetch")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := h.run(ctx, os.Stdout)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "e2e-sdk:", err)
		os.Exit(1)
	}
}

func (h *suite) run(ctx context.Context, out io.Writer) error {
	scenarios, err := h.scenarios()
	if err != nil {
		return err
	}
	if h.binary, err = filepath.Abs(h.binary); err != nil {
		return err
	}
	if err := h.startDrivers(ctx, scenarios); err != nil {
		return err
	}
	// The resumption scenarios follow the others, whose times they would distort.
	resuming := slices.DeleteFunc(slices.Clone(scenarios), func(s scenario) bool { return !s.resumes() })
	h.table(ctx, out, tableHead, slices.DeleteFunc(scenarios, scenario.resumes))
	h.table(ctx, out, resumptionHead, resuming)
	if h.failed.Load() {
		return errors.New("some scenarios failed")
	}
	return ctx.Err()
}

// table runs the scenarios and prints their rows.
func (h *suite) table(ctx context.Context, out io.Writer, head string, scenarios []scenario) {
	if len(scenarios) == 0 {
		return
	}
	rows := make([]string, len(scenarios))
	var wg sync.WaitGroup
	for i, s := range scenarios {
		wg.Go(func() {
			rows[i] = h.compare(ctx, s)
			fmt.Fprintln(os.Stderr, rows[i])
		})
		pause := 2 * h.stagger()
		if s.resumes() {
			pause = 200 * time.Millisecond
			if !h.short {
				wg.Wait() // hundreds of streams keep the CPUs busy
			}
		}
		if !ctxtime.Sleep(ctx, pause) {
			break
		}
	}
	wg.Wait()
	fmt.Fprintf(out, "\n%s\n%s\n", head, strings.Join(rows, "\n"))
}

// stagger returns the time between the starts of runs. Runs overlap because they mostly wait, but each begins with a burst of
// CPU work that would distort the times of another.
func (h *suite) stagger() time.Duration {
	if h.short {
		return 400 * time.Millisecond
	}
	return 1500 * time.Millisecond
}

func (h *suite) scenarios() ([]scenario, error) {
	pattern, err := regexp.Compile(h.pattern)
	if err != nil {
		return nil, fmt.Errorf("-run: %w", err)
	}
	var list []scenario
	for i, w := range append(workloads(), resumptionWorkloads(h.short)...) {
		if w.length == long && !h.long || w.length != short && h.short {
			continue
		}
		variants := []scenario{{w, false, false}, {w, true, true}, {w, false, true}, {w, true, false}}
		switch {
		case w.resumes():
			variants = []scenario{{w, w.cut, false}}
		case w.inBand:
			variants = []scenario{{w, true, false}, {w, true, true}}
		case w.client.api == gitHub: // it does not stream
			variants = slices.DeleteFunc(variants, func(s scenario) bool { return s.stream })
		case h.short:
			variants = variants[i%2*2:][:2] // either pair has both kinds of response and of key
		}
		list = append(list, slices.DeleteFunc(variants, func(s scenario) bool { return !pattern.MatchString(s.String()) })...)
	}
	if len(list) == 0 {
		return nil, fmt.Errorf("-run: no scenario matches %q", h.pattern)
	}
	return list, nil
}

// startDrivers also makes a call with each client, so that no measurement includes start-up or lazy imports.
func (h *suite) startDrivers(ctx context.Context, scenarios []scenario) error {
	h.drivers = map[string]driver{"go": runOpenAIGo}
	commands := map[string][2]string{"python": {h.python, "sdk/drivers/driver.py"}, "node": {"node", "sdk/drivers/driver.ts"}}
	warm := map[string]bool{}
	for _, s := range scenarios {
		c := s.client
		if h.drivers[c.driver] == nil {
			d, err := startDriver(ctx, commands[c.driver][0], commands[c.driver][1])
			if err != nil {
				return fmt.Errorf("start the %s driver: %w", c.driver, err)
			}
			h.drivers[c.driver] = d
		}
		first := scenario{workload: newWorkload("first-call", short, c, group{calls: 1, latency: time.Millisecond}), stream: s.stream}
		if warm[first.String()] {
			continue
		}
		warm[first.String()] = true
		outcomes, err := first.run(ctx, h.drivers[c.driver], "")
		if err == nil && outcomes[0].successes == 0 {
			err = errors.New(outcomes[0].errors[0])
		}
		if err != nil {
			return fmt.Errorf("%s: %w", first, err)
		}
	}
	return nil
}

// compare runs a scenario directly and through a route, and returns its rows of the table.
func (h *suite) compare(ctx context.Context, s scenario) string {
	var (
		direct    []outcome
		directErr error
		wg        sync.WaitGroup
	)
	wg.Go(func() { direct, directErr = s.run(ctx, h.drivers[s.client.driver], "") })
	ctxtime.Sleep(ctx, h.stagger())
	routed, err := s.run(ctx, h.drivers[s.client.driver], h.binary)
	wg.Wait()
	if directErr != nil {
		err = fmt.Errorf("direct: %w", directErr)
	}
	if err != nil {
		h.failed.Store(true)
		return fmt.Sprintf("| %s | | | | | | | | | FAIL: %q |", s, err)
	}
	var rows []string
	for i, g := range s.groups {
		c, name := comparison{g, s.timeout, direct[i], routed[i]}, s.String()
		if len(s.groups) > 1 {
			name += ", " + g.model
		}
		faults, row := c.faults(!h.short), c.row
		if s.resumes() {
			faults, row = c.resumptionFaults(s.resumption), c.resumptionRow
		}
		if len(faults) > 0 {
			h.failed.Store(true)
		}
		rows = append(rows, row(name, faults))
	}
	return strings.Join(rows, "\n")
}
