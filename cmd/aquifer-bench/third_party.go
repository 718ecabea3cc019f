package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"github.com/prometheus/procfs"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

// thirdParty describes a server of another project. It may call home, so it runs only in a network that has only loopback.
type thirdParty struct {
	program   string // looked up in PATH
	readyPath string
	// configure returns the settings with which the server listens on a port of 127.0.0.1. upstream is the host:port that it uses.
	configure func(port, upstream string) settings
}

// settings are a server's arguments, its environment and the text of configFile.
type settings struct {
	args   []string
	env    map[string]string
	config string
}

// configFile is in the server's working directory. YAML is a superset of JSON, so it may hold either.
const configFile = "peer.yaml"

// check returns an error unless the server is installed and the network is isolated.
func (t thirdParty) check() error {
	interfaces, err := net.Interfaces()
	if err != nil {
		return fmt.Errorf("list the network interfaces: %w", err)
	}
	_, missing := exec.LookPath(t.program)
	if err := errors.Join(missing, requireLoopback(interfaces)); err != nil {
		return fmt.Errorf("run this peer under .ci/bench-peers, which installs and isolates it: %w", err)
	}
	return nil
}

func requireLoopback(interfaces []net.Interface) error {
	for _, i := range interfaces {
		if i.Flags&net.FlagUp != 0 && i.Flags&net.FlagLoopback == 0 {
			return fmt.Errorf("the network must have only loopback, but %s is up", i.Name)
		}
	}
	return nil
}

// start returns when the server and its workers have started up. The caller must call killWorkers.
func (t thirdParty) start(ctx context.Context, r rig, upstream string) (*dispatcher, error) {
	addr, err := port.Take()
	if err != nil {
		return nil, err
	}
	_, number, _ := net.SplitHostPort(addr) // Take returns host:port
	s := t.configure(number, upstream)
	if err := os.WriteFile(filepath.Join(r.Dir, configFile), []byte(s.config), 0o600); err != nil {
		return nil, fmt.Errorf("configuration of %s: %w", t.program, err)
	}
	env := map[string]string{"HOME": r.Dir, "PATH": os.Getenv("PATH")} //nolint:forbidigo // a script finds its interpreter there
	maps.Copy(env, s.env)
	d := &dispatcher{debug: addr, Supervisor: &harness.Supervisor{
		Name: t.program, Path: t.program, Args: s.args, Env: env, Dir: r.Dir, Addr: addr, ReadyPath: t.readyPath,
	}}
	if err := r.Start(ctx, d.Supervisor); err != nil {
		return nil, err
	}
	if d.workers, err = descendants(d.Process().ID()); err != nil {
		return nil, err
	}
	// The first worker reports readiness. It would get every connection while the others still start.
	if err := d.awaitIdle(ctx); err != nil {
		d.killWorkers()
		return nil, err
	}
	return d, nil
}

// descendants returns the IDs of a process's children, and of theirs.
func descendants(pid int) ([]int, error) {
	all, err := procfs.AllProcs()
	if err != nil {
		return nil, fmt.Errorf("list the processes: %w", err)
	}
	children := map[int][]int{}
	for _, p := range all {
		if stat, err := p.Stat(); err == nil { // otherwise it has exited
			children[stat.PPID] = append(children[stat.PPID], p.PID)
		}
	}
	found := slices.Clone(children[pid])
	for i := 0; i < len(found); i++ {
		found = append(found, children[found[i]]...)
	}
	return found, nil
}

// Usage returns the resource use of the process and its workers together.
func (d *dispatcher) Usage() (harness.Usage, error) {
	sum, err := d.Supervisor.Usage()
	for _, pid := range d.workers {
		u, errWorker := harness.UsageOf(pid)
		sum = harness.Usage{CPU: sum.CPU + u.CPU, RSS: sum.RSS + u.RSS, PeakRSS: sum.PeakRSS + u.PeakRSS, Files: sum.Files + u.Files}
		err = errors.Join(err, errWorker)
	}
	return sum, err
}

// killWorkers kills a process that has workers, and then the workers, which the rig does not track.
func (d *dispatcher) killWorkers() {
	if len(d.workers) > 0 {
		d.Kill() // first, because it would replace them
	}
	for _, pid := range d.workers {
		_ = syscall.Kill(pid, syscall.SIGKILL) // fails only if it has exited
	}
}

// awaitIdle waits until the process and its workers use less than a tenth of a CPU.
func (d *dispatcher) awaitIdle(ctx context.Context) error {
	const window = 500 * time.Millisecond
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()
	before, err := d.Usage()
	for err == nil && ctxtime.Sleep(ctx, window) {
		var after harness.Usage
		after, err = d.Usage()
		if after.CPU-before.CPU < window/10 {
			return err
		}
		before = after
	}
	return fmt.Errorf("%s does not become idle: %w", d.Name, errors.Join(err, ctx.Err()))
}
