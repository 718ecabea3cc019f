// Package harness runs and observes the processes of the benchmarks, the failure scenarios and the end-to-end tests.
package harness

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/child"
)

// startTimeout limits a server's startup. It leaves time for a large backlog on a slow machine.
const startTimeout = 2 * time.Minute

// Supervisor starts, stops and restarts one server. All runs append to the log Name.log in Dir. The fields may be changed between
// runs. The methods are safe for concurrent use.
type Supervisor struct {
	Name string
	Path string
	Args []string
	Env  map[string]string // the complete environment; empty inherits the caller's
	Dir  string            // the working directory, which Start creates
	Addr string            // the host:port at which the server listens

	// ReadyPath responds with a success once the server is ready. Empty means /ready.
	ReadyPath string

	ready   func(ctx context.Context, addr string) bool // nil means GET ReadyPath
	process atomic.Pointer[child.Process]
}

// Start starts the server and waits until it is ready. It kills a server that does not become ready.
func (s *Supervisor) Start(ctx context.Context) error {
	if err := os.MkdirAll(s.Dir, 0o700); err != nil {
		return fmt.Errorf("directory of %s: %w", s.Name, err)
	}
	p, err := child.Start(child.Program{Name: s.Name, Path: s.Path, Args: s.Args, Env: s.Environ(), Dir: s.Dir})
	if err != nil {
		return err
	}
	s.process.Store(p)
	if err := p.Await(ctx, startTimeout, s.Ready); err != nil {
		s.Kill()
		return err
	}
	return nil
}

// Environ returns Env as sorted NAME=value entries.
func (s *Supervisor) Environ() (list []string) {
	for _, name := range slices.Sorted(maps.Keys(s.Env)) {
		list = append(list, name+"="+s.Env[name])
	}
	return list
}

// Ready reports whether the server is ready for requests.
func (s *Supervisor) Ready(ctx context.Context) bool {
	if s.ready != nil {
		return s.ready(ctx, s.Addr)
	}
	resp, err := Get(ctx, "http://"+s.Addr+cmp.Or(s.ReadyPath, "/ready"))
	return err == nil && resp.OK()
}

// Process returns the server's process. It is nil before Start, and after Stop or Kill.
func (s *Supervisor) Process() *child.Process { return s.process.Load() }

// Stop sends SIGTERM, and returns an error unless the server exits with status 0 within limit. It does nothing if the server is down.
func (s *Supervisor) Stop(limit time.Duration) error {
	p := s.Process()
	if p == nil {
		return nil
	}
	defer s.process.CompareAndSwap(p, nil)
	return p.Terminate(limit)
}

// Kill kills the server, as a crash would, and waits for it to exit. It does nothing if the server is down.
func (s *Supervisor) Kill() {
	p := s.process.Swap(nil)
	if p != nil {
		p.Kill()
	}
}

// Signal sends a signal to the server.
func (s *Supervisor) Signal(signal os.Signal) error {
	if p := s.Process(); p != nil {
		return p.Signal(signal)
	}
	return fmt.Errorf("%s is down", s.Name)
}

// Freeze suspends the server, so that its ports stay open but it does not respond.
func (s *Supervisor) Freeze() error { return s.Signal(syscall.SIGSTOP) }

// Thaw resumes the server after Freeze.
func (s *Supervisor) Thaw() error { return s.Signal(syscall.SIGCONT) }

// Usage returns the server's resource use.
func (s *Supervisor) Usage() (Usage, error) {
	if p := s.Process(); p != nil {
		return UsageOf(p.ID())
	}
	return Usage{}, fmt.Errorf("%s is down", s.Name)
}
