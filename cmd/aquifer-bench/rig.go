package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

// stopTimeout is how long a process may take to exit after SIGTERM before it is killed.
const stopTimeout = 15 * time.Second

// rig holds the files and the processes of one measurement.
type rig struct {
	*harness.Rig
	options nodeOptions
}

// withRig calls use with an empty rig, and cleans up afterwards.
func (o nodeOptions) withRig(use func(rig) error) error {
	return harness.WithRig(o.Dir, "aquifer-bench-", func(r *harness.Rig) error { return use(rig{r, o}) })
}

// startProgram runs a program that takes the flag --listen on a free port.
func (r rig) startProgram(ctx context.Context, name, path string, env map[string]string, args ...string) (*dispatcher, error) {
	addr, err := port.Take()
	if err != nil {
		return nil, err
	}
	s := &harness.Supervisor{Name: name, Path: path, Args: append(args, "--listen="+addr), Env: env, Dir: r.Dir, Addr: addr}
	return &dispatcher{Supervisor: s}, r.Start(ctx, s)
}

// startSelf runs a hidden command of this program.
func (r rig) startSelf(ctx context.Context, command string, env map[string]string, args ...string) (*dispatcher, error) {
	path, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("find this program: %w", err)
	}
	d, err := r.startProgram(ctx, command, path, env, append([]string{command}, args...)...)
	if err != nil {
		return nil, err
	}
	d.debug = d.Addr
	return d, nil
}

// startNode starts a node in a new directory with the given name.
func (r rig) startNode(ctx context.Context, name string, setup nodeSetup) (*dispatcher, error) {
	d, err := r.options.newNode(filepath.Join(r.Dir, name), setup)
	if err != nil {
		return nil, err
	}
	return d, r.Start(ctx, d.Supervisor)
}

func (r rig) startValkey(ctx context.Context, args ...string) (*harness.Supervisor, error) {
	valkey, err := harness.NewValkey(r.Dir)
	if err != nil {
		return nil, err
	}
	valkey.Args = append(valkey.Args, args...)
	return valkey, r.Start(ctx, valkey)
}
