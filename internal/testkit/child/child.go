// Package child runs subprocesses for the tools that test a node from outside.
//
// Each subprocess writes to its own log file, and errors about the subprocess include the end of that log. Signals go to the process
// ID only, so the subprocess's own children are not managed. On Linux, the kernel kills the subprocess if its parent dies.
package child

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// Program describes a subprocess to start.
type Program struct {
	Name  string // names the process in errors, and its log file
	Path  string
	Args  []string
	Env   []string   // the complete environment; nil inherits the caller's
	Dir   string     // working directory; the log is written there
	Files []*os.File // inherited as file descriptors 3 and up
}

// Process is a started subprocess. Its methods are safe for concurrent use.
type Process struct {
	name string
	log  string
	os   *os.Process
	died chan struct{} // closed when the process has exited
	err  error         // the result of Wait; set before died is closed
}

// Start starts a program without waiting for it to become ready.
func Start(p Program) (*Process, error) {
	log, err := os.OpenFile(filepath.Join(p.Dir, p.Name+".log"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		return nil, fmt.Errorf("log of %s: %w", p.Name, err)
	}
	defer log.Close() // the subprocess has its own descriptor
	cmd := exec.Command(p.Path, p.Args...)
	cmd.Env, cmd.Dir, cmd.ExtraFiles = p.Env, p.Dir, p.Files
	cmd.Stdout, cmd.Stderr = log, log
	cmd.SysProcAttr = killWithParent()
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start %s: %w", p.Name, err)
	}
	c := &Process{name: p.Name, log: log.Name(), os: cmd.Process, died: make(chan struct{})}
	go func() {
		c.err = cmd.Wait()
		close(c.died)
	}()
	return c, nil
}

// ID returns the process ID.
func (c *Process) ID() int { return c.os.Pid }

// Died returns a channel that is closed when the process has exited.
func (c *Process) Died() <-chan struct{} { return c.died }

// Await polls ready every 2 ms until it returns true. It returns an error if limit passes or the process exits first.
func (c *Process) Await(ctx context.Context, limit time.Duration, ready func(context.Context) bool) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	tick := time.NewTicker(2 * time.Millisecond) // short, because benchmarks measure startup time
	defer tick.Stop()
	for !ready(ctx) {
		select {
		case <-tick.C:
		case <-c.died:
			return c.Ended()
		case <-ctx.Done():
			return fmt.Errorf("%s is not ready: %w\n%s", c.name, ctx.Err(), c.Tail())
		}
	}
	return nil
}

// Signal sends a signal to the process. It returns nil if the process has already exited.
func (c *Process) Signal(s os.Signal) error {
	if err := c.os.Signal(s); err != nil && !errors.Is(err, os.ErrProcessDone) {
		return fmt.Errorf("signal %s: %w", c.name, err)
	}
	return nil
}

// Terminate sends SIGTERM and waits for the process to exit. It returns an error if the exit status is not 0. If limit passes first,
// it kills the process and returns an error.
func (c *Process) Terminate(limit time.Duration) error {
	if err := c.Signal(syscall.SIGTERM); err != nil {
		return err
	}
	select {
	case <-c.died:
	case <-time.After(limit):
		c.Kill()
		return fmt.Errorf("%s did not end within %s of SIGTERM\n%s", c.name, limit, c.Tail())
	}
	if c.err != nil {
		return c.Ended()
	}
	return nil
}

// Kill kills the process, as a crash would, and waits for it to exit.
func (c *Process) Kill() {
	_ = c.os.Kill() // fails only if the process has already exited
	<-c.died
}

// Ended waits for the process to exit and returns an error with its exit status and the end of its log. It is for unexpected exits, so
// the error is non-nil even for status 0.
func (c *Process) Ended() error {
	<-c.died
	if c.err == nil {
		return fmt.Errorf("%s ended with exit status 0\n%s", c.name, c.Tail())
	}
	return fmt.Errorf("%s ended with %w\n%s", c.name, c.err, c.Tail())
}

// Tail returns the end of the process's log.
func (c *Process) Tail() string {
	const keep = 2000
	raw, err := os.ReadFile(c.log)
	if err != nil {
		return fmt.Sprintf("(its log: %v)", err)
	}
	if len(raw) > keep {
		raw = raw[len(raw)-keep:]
	}
	return strings.TrimSpace(string(raw))
}
