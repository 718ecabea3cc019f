package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

// The goals of a scenario with a baseline.
const (
	timeRatioAtMost   = 1.1
	memoryRatioAtMost = 1.3
)

// batchesCmd runs batches through faults, against a simulated provider with a rate limit.
type batchesCmd struct {
	Node     string            `help:"The aquifer binary under test." default:"./bin/aquifer" type:"path"`
	Only     []string          `help:"Scenarios to run. full-disk, full-output and small-tmpdir need a mount namespace." default:"kills,rolling,disk-loss,takeover,backup,member-down,sigterm,reroute,revoked,store-share,valkey-share" enum:"kills,rolling,disk-loss,takeover,backup,member-down,sigterm,reroute,revoked,store-share,valkey-share,full-disk,full-output,small-tmpdir"`
	Lines    int               `help:"Lines of the batch in the scenario kills. A cluster gets a fifth of them." default:"50000"`
	RPM      int               `help:"Requests a minute that the provider allows." default:"15000"`
	Provider string            `help:"The cluster's membership provider." default:"gossip" enum:"static,gossip,valkey"`
	Env      map[string]string `help:"Extra environment for the nodes, as NAME=VALUE." mapsep:"none"`
	Dir      string            `help:"Directory for the temporary databases (default: the system's temporary directory)." type:"path"`
	Keep     bool              `help:"Keep the logs and databases, and print their location."`
}

// Validate checks the flags.
func (c *batchesCmd) Validate() error {
	if c.Lines < 10 || c.RPM < 1 {
		return errors.New("--lines must be at least 10, and --rpm positive")
	}
	return nil
}

// batchOutcome is the result of one batch. It is printed as a line of JSON.
type batchOutcome struct {
	Scenario    string  `json:"scenario"`
	Lines       int     `json:"lines"`
	Seconds     float64 `json:"seconds"`                // from the start of the upload until a poll shows the end
	Least       float64 `json:"least_seconds,omitzero"` // that the provider's limit allows, unless the batch fits into it
	Rejected    int     `json:"rejected"`
	PaidTwice   int     `json:"paid_twice"`
	PaidAfter   int     `json:"paid_after,omitzero"`   // calls that started after a SIGTERM or a revocation
	StopSeconds float64 `json:"stop_seconds,omitzero"` // from a signal until the process has ended
	PeakMB      int64   `json:"peak_rss_mb"`           // of any process of any node
	// Unavailable counts the polls that a ready node has responded to with a 5xx.
	Unavailable int      `json:"polls_unavailable"`
	Faults      []string `json:"faults,omitempty"` // the goals that were missed
}

func (o *batchOutcome) fault(format string, args ...any) {
	o.Faults = append(o.Faults, fmt.Sprintf(format, args...))
}

// compare checks the time against the provider's limit, and the memory against a smaller batch.
func (o *batchOutcome) compare(baseline batchOutcome) {
	if o.Least > 0 && o.Seconds > timeRatioAtMost*o.Least {
		o.fault("the batch took %.2f times the least possible time, the limit is %g", o.Seconds/o.Least, timeRatioAtMost)
	}
	if ratio := float64(o.PeakMB) / float64(baseline.PeakMB); ratio > memoryRatioAtMost {
		o.fault("the node needed %.2f times the memory for %d lines, the limit is %g", ratio, baseline.Lines, memoryRatioAtMost)
	}
}

// Run prints a line of JSON for each batch.
func (c *batchesCmd) Run(ctx context.Context, s commandline.Streams) error {
	root, err := os.MkdirTemp(c.Dir, "aquifer-scenario-")
	if err != nil {
		return fmt.Errorf("temporary directory: %w", err)
	}
	if c.Keep {
		fmt.Fprintln(s.Err, "files are in", root)
	} else {
		defer os.RemoveAll(root)
	}
	var failed error
	baselines := make(map[string]batchOutcome) // by the scenario that is compared with them
	for _, scenario := range batchScenarios(c.Lines) {
		if !slices.Contains(c.Only, scenario.name) && !slices.Contains(c.Only, scenario.baselineOf) {
			continue
		}
		o := batchOutcome{Scenario: scenario.name, Lines: scenario.lines}
		if err := c.run(ctx, filepath.Join(root, scenario.name), scenario, &o); err != nil {
			o.fault("%v", err)
		} else if baseline, ok := baselines[scenario.name]; ok {
			o.compare(baseline)
		}
		baselines[scenario.baselineOf] = o
		if err := errors.Join(ctx.Err(), json.NewEncoder(s.Out).Encode(o)); err != nil {
			return err
		}
		if len(o.Faults) > 0 {
			failed = errScenariosFailed
		}
	}
	return failed
}

// run runs a scenario in a new testbed, and fills in o.
func (c *batchesCmd) run(ctx context.Context, dir string, scenario batchScenario, o *batchOutcome) (err error) {
	s := setup{node: c.Node, dir: dir, provider: c.Provider, size: scenario.nodes, env: map[string]string{"AQUIFER_ADMIN_TOKENS": adminToken}}
	if scenario.nodes == 1 {
		s.provider = standalone
	}
	maps.Copy(s.env, c.Env)
	if scenario.replicated {
		s.replication = &replicationSetup{store: "pebble"}
	}
	w, err := newTestbed(s)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, w.close()) }()
	provider, err := newBatchProvider(c.RPM, scenario.answerBytes)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, provider.stop()) }()
	w.set("AQUIFER_VALKEY_URL", "valkey://"+w.valkey.Addr) // the proxy would add to the time
	route := fmt.Sprintf("url: %q, batches: local", provider.url)
	if scenario.nodes > 1 { // the batch fits into the provider's bucket, and would end before the faults
		route += fmt.Sprintf(", rps: %d/min", c.RPM)
	}
	if scenario.volumeMB > 0 { // so that lines are left to send when the volume fills
		route += ", rps: 20"
	}
	for _, m := range w.members {
		if err := m.WriteConfig("routes:\n  llm: {" + route + "}\n"); err != nil {
			return err
		}
	}
	r := &batchRun{testbed: w, outcome: o, model: provider}
	if scenario.volumeMB > 0 {
		v, err := mountVolume(ctx, w.members[0].Data(), scenario.volumeMB)
		if err != nil {
			return err
		}
		defer v.unmount(ctx)
	}
	return c.play(ctx, scenario, r)
}

// play starts the nodes, and runs the scenario.
func (c *batchesCmd) play(ctx context.Context, scenario batchScenario, r *batchRun) error {
	if scenario.prepare != nil {
		if err := scenario.prepare(r); err != nil {
			return err
		}
	}
	if err := r.launch(scenario.nodes)(ctx); err != nil {
		return err
	}
	// A batch that stalls fails its scenario.
	ctx, cancel := context.WithTimeout(ctx, 3*time.Minute+3*time.Minute*time.Duration(scenario.lines)/time.Duration(c.RPM))
	defer cancel()
	if scenario.script != nil {
		defer r.countRepeats()
		return scenario.script(r)(ctx)
	}
	if scenario.before != nil {
		if err := scenario.before(r)(ctx); err != nil {
			return err
		}
	}
	return r.play(ctx, scenario.faults(r))
}
