package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"time"
)

// sdkCall is a call in the plan of e2e/sdk/drivers/regions.py, with its result. Times are in seconds.
type sdkCall struct {
	URL     string  `json:"url"`
	User    string  `json:"user"`
	Prompt  string  `json:"prompt"`
	Start   float64 `json:"start"`
	entered endpoint

	ServedBy   endpoint `json:"served_by"`
	FirstToken float64  `json:"first_token"`
	Text       string   `json:"text"`
	Error      string   `json:"error"`
	Finished   bool     `json:"finished"`
}

func (c sdkCall) succeeded() bool { return c.Finished && c.Error == "" && c.Text == textFor(c.Prompt) }

// region returns the region whose backend has served the call.
func (c sdkCall) region() endpoint { return cmp.Or(c.ServedBy, c.entered) }

// drive makes a run's calls with the SDK while its faults happen, and adds the results to the calls.
func (c *routeRegionsCmd) drive(ctx context.Context, run *routeRun) error {
	plan, err := json.Marshal(map[string]any{"calls": run.calls, "seconds": (run.length + run.grace).Seconds()})
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, c.Python, c.Driver) //nolint:gosec // the operator's own flags
	// The SDK reads proxies and credentials from the environment.
	cmd.Stdin, cmd.Stderr, cmd.Env = bytes.NewReader(plan), os.Stderr, []string{}
	pipe, err := cmd.StdoutPipe()
	if err != nil {
		return err
	}
	if err := cmd.Start(); err != nil {
		return fmt.Errorf("start the SDK (run .ci/e2e-deps, or name a Python with --python): %w", err)
	}
	output := bufio.NewReader(pipe)
	_, err = output.ReadString('\n')
	run.started = time.Now()
	if err == nil && run.faults != nil {
		err = run.faults(ctx, run)
	}
	return errors.Join(err, json.NewDecoder(output).Decode(&run.calls), cmd.Wait())
}
