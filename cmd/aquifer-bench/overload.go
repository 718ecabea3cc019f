package main

import (
	"context"
	"fmt"
	"io"
	"math"
	"os"
	"slices"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
	"github.com/aquifer-fleet/aquifer/cmd/internal/overload"
)

// overloadCmd measures what two users get from a simulated service as the load of one of them rises.
type overloadCmd struct {
	Node   string    `help:"The aquifer binary under test." default:"./bin/aquifer" type:"path"`
	Loads  []float64 `help:"The heavy user's loads, as multiples of the service's capacity." default:"0.5,0.8,1,1.25,1.5,2,3"`
	Rounds int       `help:"Rounds of 30 s, each with other arrivals." default:"11"`
	Chart  string    `help:"Also draw the medians into this SVG file." type:"path"`
	JSON   bool      `name:"json" help:"Print JSON instead of tables."`
}

// Help returns the command's detailed help.
func (overloadCmd) Help() string {
	return `All contenders and loads run at the same time, each with its own service. haproxy must be in PATH.
The node is "aquifer proxy" without flags. HAProxy gets the service's true capacity as maxconn.
Its tuned form also has a queue timeout below the clients' timeout, and serves users with fewer open requests first.`
}

// maxOverload keeps the open requests within overloadClients.
const maxOverload = 10

// Validate checks the flags.
func (c *overloadCmd) Validate() error {
	if c.Rounds < 1 {
		return fmt.Errorf("--rounds must be positive, got %d", c.Rounds)
	}
	invalid := func(load float64) bool { return math.IsNaN(load) || load < 0.1 || load > maxOverload }
	if len(c.Loads) == 0 || slices.ContainsFunc(c.Loads, invalid) || !slices.IsSorted(c.Loads) {
		return fmt.Errorf("--loads must ascend, and be from 0.1 to %d, got %v", maxOverload, c.Loads)
	}
	return nil
}

type overloadReport struct {
	Machine    machine          `json:"machine"`
	Loads      []float64        `json:"loads"`
	Contenders []overloadSeries `json:"contenders"`
}

// overloadSeries has one contender's figures, in the order of the loads.
type overloadSeries struct {
	Name     string   `json:"name"`
	Useful   []spread `json:"useful_work"`
	PageWait []spread `json:"page_p90_seconds"`

	pen pen
}

// Run measures and reports.
func (c *overloadCmd) Run(ctx context.Context, s commandline.Streams) error {
	rep := overloadReport{Machine: thisMachine(), Loads: c.Loads}
	var rounds []overloadRound
	for i := range c.Rounds {
		fmt.Fprintf(s.Err, "round %d of %d takes %v\n", i+1, c.Rounds, overload.Duration)
		round, err := c.measure(ctx, uint64(i))
		if err != nil {
			return err
		}
		rounds = append(rounds, round)
	}
	rep.summarize(rounds)
	write := rep.write
	if c.JSON {
		write = func(w io.Writer) error { return writeIndented(w, rep) }
	}
	if err := write(s.Out); err != nil || c.Chart == "" {
		return err
	}
	return os.WriteFile(c.Chart, rep.chart(), 0o644)
}

func (r *overloadReport) summarize(rounds []overloadRound) {
	for _, contender := range overloadContenders {
		series := overloadSeries{Name: contender.name, pen: contender.pen}
		for _, load := range r.Loads {
			var useful, waits []float64
			for _, round := range rounds {
				f := round[overloadCase{contender.name, load}]
				useful = append(useful, f.Useful)
				waits = append(waits, f.PageWait.Seconds())
			}
			series.Useful = append(series.Useful, spreadOf(useful))
			series.PageWait = append(series.PageWait, spreadOf(waits))
		}
		r.Contenders = append(r.Contenders, series)
	}
}

func (r *overloadReport) write(w io.Writer) error {
	fmt.Fprintf(w, "%s\nMedians and ranges. A page that is given up counts as %v.\n", r.Machine, overload.Patience)
	t := table{head: []string{"load", "contender", "useful work", "light user's wait, p90 s"}}
	for i, load := range r.Loads {
		for _, s := range r.Contenders {
			t.add(fmt.Sprint(load), s.Name, s.Useful[i].withRange(), s.PageWait[i].withRange())
		}
	}
	return writeTables(w, t)
}
