package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

// regionsCmd runs the regional failover scenario.
type regionsCmd struct {
	Node    string            `help:"The aquifer binary under test." default:"./bin/aquifer" type:"path"`
	Seconds int               `help:"Length of each of the four phases." default:"10"`
	Rate    float64           `help:"Requests per second that enter each region." default:"20"`
	Clients int               `help:"Clients that send one idempotency key at the same time." default:"200"`
	Binary  map[string]string `help:"Run another binary on some nodes, such as an earlier release." placeholder:"ord-1=PATH"`
	Keep    bool              `help:"Keep the nodes' logs and databases."`
}

// Validate checks the flags.
func (c *regionsCmd) Validate() error {
	if c.Seconds < 1 || c.Rate <= 0 || c.Clients < 1 {
		return errors.New("--seconds, --rate and --clients must be positive")
	}
	for id := range c.Binary {
		if region := regionOf(id); !slices.Contains(allRegions(), region) || id != string(region)+"-1" && id != string(region)+"-2" {
			return fmt.Errorf("--binary must name node 1 or 2 of ord, iad or ams, such as ord-1, got %q", id)
		}
	}
	return nil
}

// Run prints the results as Markdown on standard output.
func (c *regionsCmd) Run(ctx context.Context, s commandline.Streams) (err error) {
	if _, err := os.Stat(c.Node); err != nil {
		return fmt.Errorf("no node to run (build it, or name one with --node): %w", err)
	}
	root, err := os.MkdirTemp("", "aquifer-regions-")
	if err != nil {
		return err
	}
	if c.Keep {
		fmt.Fprintln(s.Err, "files are in", root)
	} else {
		defer func() { err = errors.Join(err, os.RemoveAll(root)) }()
	}
	run := &regionsRun{regionsCmd: c, out: s.Out}
	options := fleetOptions{node: c.Node, binaries: c.Binary, dir: filepath.Join(root, "separate")}
	if err := withRegionalFleet(ctx, options, func(f *regionalFleet) error { return run.separate(ctx, f) }); err != nil {
		return err
	}
	options.dir, options.sharedClaims = filepath.Join(root, "shared"), true
	if err := withRegionalFleet(ctx, options, func(f *regionalFleet) error { return run.shared(ctx, f) }); err != nil {
		return err
	}
	writeSameKey(s.Out, run.sameKey)
	return errors.Join(append(run.faults, checkSameKey(run.sameKey))...)
}

// regionsRun collects the results of both fleets. A failed check is a fault, and does not end the run.
type regionsRun struct {
	*regionsCmd
	out     io.Writer
	sameKey []sameKeyResult
	faults  []error
}

// separate runs the scenarios of regions that share nothing.
func (r *regionsRun) separate(ctx context.Context, f *regionalFleet) error {
	records, err := f.failover(ctx, r.phaseLength(), r.Rate, phaseHealthy, phaseTargetDown, phaseCutOff, phaseHealed)
	if err != nil {
		return err
	}
	writeFailover(r.out, records)
	r.faults = append(r.faults, checkFailover(records), reportNearest(r.out, records, http.MethodGet), reportCutOff(r.out, records))
	if r.sameKey, err = f.sameKey(ctx, r.Clients); err != nil {
		return err
	}
	hung, err := f.hungNodes(ctx)
	if err != nil {
		return err
	}
	writeHung(r.out, hung)
	r.faults = append(r.faults, checkHung(hung))
	return nil
}

// shared runs the scenarios of regions that share one Valkey.
func (r *regionsRun) shared(ctx context.Context, f *regionalFleet) error {
	sameKey, err := f.sameKey(ctx, r.Clients)
	if err != nil {
		return err
	}
	r.sameKey = append(r.sameKey, sameKey...)
	if err := f.awaitClosedBreakers(ctx); err != nil {
		return err
	}
	records, err := f.failover(ctx, r.phaseLength(), r.Rate, phaseTargetDown)
	if err != nil {
		return err
	}
	fmt.Fprint(r.out, "With one Valkey: ")
	r.faults = append(r.faults, checkFailover(records), reportNearest(r.out, records, http.MethodGet, http.MethodPost))
	sessions, err := f.loseWebSocketRegion(ctx)
	if err != nil {
		return err
	}
	writeWebSockets(r.out, sessions)
	r.faults = append(r.faults, checkWebSockets(sessions))
	return nil
}

func (c *regionsCmd) phaseLength() time.Duration { return time.Duration(c.Seconds) * time.Second }
