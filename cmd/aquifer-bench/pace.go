package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

// paceCmd measures how accurately a node enforces rate limits, and how fairly tenants share them.
type paceCmd struct {
	nodeOptions
	Only  []string `help:"Only these scenes: exact, high, many, fair, hints." enum:"exact,high,many,fair,hints" default:"exact,high,many,fair,hints"`
	Quick bool     `help:"A few seconds of each, and fewer tenants and targets."`
	JSON  bool     `name:"json" help:"Print JSON instead of tables."`
}

// Help returns the command's detailed help.
func (paceCmd) Help() string {
	return `Queues jobs on a node and records when its requests reach the target. The scenes are: one target at a
moderate and at a high rate, many slow targets, two tenants of which one has far more jobs or far slower
requests, and a target that changes its rate through response headers.

The exit code is 1 only if a target exceeded its limit or a tenant got less than its share, by more than
delays in transit can explain. The other figures depend on the machine and its load, and are only
reported.`
}

// paceCheck is a check in the pace command. Only a failed check with Judged set affects the exit code.
type paceCheck struct {
	check
	Judged bool `json:"judged"`
}

func judged(c check) paceCheck   { return paceCheck{c, true} }
func reported(c check) paceCheck { return paceCheck{c, false} }

// sceneResult is the result of one scene, that is, one test case of the pace command.
type sceneResult struct {
	Scene    string      `json:"scene"`
	Calls    int         `json:"calls"`
	Seconds  float64     `json:"seconds"`
	Rate     float64     `json:"calls_per_second"`
	Most     int         `json:"most_calls_in_a_second"` // at one target
	MostOpen int         `json:"most_calls_open"`        // at all targets together
	Cores    float64     `json:"node_cores"`             // the node's CPU time divided by elapsed time
	Waited   float64     `json:"node_waited_for_cores"`  // its threads' run-queue wait divided by elapsed time
	Sequence []float64   `json:"calls_per_second_by_half_seconds,omitempty"`
	Promises []paceCheck `json:"promises,omitempty"`
}

// paceReport is the result of the pace command.
type paceReport struct {
	Machine machine       `json:"machine"`
	Acts    []sceneResult `json:"scenes"`
}

// paceScale sets the size and duration of the scenes.
type paceScale struct {
	tenants      []int // tenant counts of the "exact" scenes
	time         time.Duration
	high         float64 // requests per second of the "high" scene
	targets      int
	queued       int // backlog of the heavy tenant
	bursts       int // bursts of the light tenant
	hint, faster time.Duration
}

func (c *paceCmd) scale() paceScale {
	if c.Quick {
		return paceScale{
			tenants: []int{10}, time: 2 * time.Second, high: 1000, targets: 200, queued: 500, bursts: 1,
			hint: time.Second, faster: 6 * time.Second,
		}
	}
	return paceScale{
		tenants: []int{1, 10, 1000}, time: 20 * time.Second, high: 5000, targets: 2000, queued: 10_000, bursts: 5,
		hint: 3 * time.Second, faster: 9 * time.Second,
	}
}

// Run measures and reports.
func (c *paceCmd) Run(ctx context.Context, s commandline.Streams) error {
	rep := paceReport{Machine: thisMachine()}
	for _, play := range c.scenes() {
		a, err := play(ctx)
		if err != nil {
			return err
		}
		fmt.Fprintln(s.Err, a)
		rep.Acts = append(rep.Acts, a)
	}
	if err := c.write(s.Out, rep); err != nil {
		return err
	}
	return paceErrors(rep.Acts)
}

func (a sceneResult) String() string {
	return fmt.Sprintf("%s: %.1f calls/s, at most %d in a second, %d open", a.Scene, a.Rate, a.Most, a.MostOpen)
}

// scenes returns the scenes that --only selects.
func (c *paceCmd) scenes() []func(context.Context) (sceneResult, error) {
	scale := c.scale()
	var list []func(context.Context) (sceneResult, error)
	if slices.Contains(c.Only, "exact") {
		for _, tenants := range scale.tenants {
			list = append(list, func(ctx context.Context) (sceneResult, error) { return c.exact(ctx, scale, tenants) })
		}
	}
	for _, scene := range []struct {
		name string
		play func(context.Context, paceScale) (sceneResult, error)
	}{
		{"high", c.high}, {"many", c.many}, {"fair", c.burst}, {"fair", c.slow}, {"hints", c.hints},
	} {
		if slices.Contains(c.Only, scene.name) {
			list = append(list, func(ctx context.Context) (sceneResult, error) { return scene.play(ctx, scale) })
		}
	}
	return list
}

// errPace reports that a target's limit was exceeded or a tenant got less than its share.
var errPace = errors.New("rate limit or fairness violated")

// paceErrors returns an error for each failed check that has Judged set.
func paceErrors(acts []sceneResult) error {
	var errs []error
	for _, a := range acts {
		for _, p := range a.Promises {
			if p.Judged && !p.OK {
				errs = append(errs, fmt.Errorf("%w: %s: %s is %.4g, must be %s", errPace, a.Scene, p.Figure, p.Got, p.limit()))
			}
		}
	}
	return errors.Join(errs...)
}

func (c *paceCmd) write(w io.Writer, rep paceReport) error {
	if c.JSON {
		return writeIndented(w, rep)
	}
	fmt.Fprintln(w, rep.Machine)
	seen := table{head: []string{"scene", "calls", "s", "calls/s", "most in a second", "most open", "node's cores", "run-queue wait"}}
	promises := table{head: []string{"scene", "figure", "must be", "is", "", "judged"}}
	for _, a := range rep.Acts {
		seen.add(a.Scene, fmt.Sprint(a.Calls), fmt.Sprintf("%.1f", a.Seconds), fmt.Sprintf("%.2f", a.Rate), fmt.Sprint(a.Most),
			fmt.Sprint(a.MostOpen), fmt.Sprintf("%.3f", a.Cores), fmt.Sprintf("%.3f", a.Waited))
		for _, p := range a.Promises {
			word := "no"
			if p.Judged {
				word = "yes"
			}
			promises.add(a.Scene, p.Figure, p.limit(), fmt.Sprintf("%.4g", p.Got), p.verdict(), word)
		}
	}
	if err := writeTables(w, seen, promises); err != nil {
		return err
	}
	for _, a := range rep.Acts {
		if a.Sequence != nil {
			fmt.Fprintf(w, "\n%s, calls/s in each half second: %s\n", a.Scene, strings.Trim(fmt.Sprint(a.Sequence), "[]"))
		}
	}
	return nil
}
