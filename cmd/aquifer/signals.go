package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/tempdir"
)

// signalDebounce is the time after the first signal during which further signals are ignored. timeout(1) and supervisors signal both a
// process and its group, so one request to stop can arrive twice.
const signalDebounce = 250 * time.Millisecond

// signalHandlers holds a long-running command's signal callbacks.
type signalHandlers struct {
	hangup func()          // SIGHUP
	first  func(os.Signal) // the first SIGINT or SIGTERM
	exit   func(code int)  // a second SIGINT or SIGTERM, at least signalDebounce after the first
}

// untilSignal returns a context that the first SIGINT or SIGTERM cancels. The caller must call stop, which unregisters the handlers
// and returns the signal that canceled the context, or nil.
func untilSignal(parent context.Context, s signalHandlers) (ctx context.Context, stop func() os.Signal) {
	ctx, cancel := context.WithCancel(parent)
	got := make(chan os.Signal, 4)
	signal.Notify(got, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	ended := make(chan os.Signal)
	go func() { ended <- s.watch(got, cancel) }()
	return ctx, func() os.Signal {
		signal.Stop(got)
		close(got)
		return <-ended
	}
}

// signalContext is untilSignal for a command that prints nothing about signals.
func (p *process) signalContext() (ctx context.Context, stop func() os.Signal) {
	return untilSignal(context.Background(), signalHandlers{hangup: func() {}, first: func(os.Signal) {}, exit: p.exit})
}

// inTempDir calls run with a new directory and a context that a signal cancels. It removes the directory even after a second signal.
func (p *process) inTempDir(prefix string, run func(ctx context.Context, dir string) error) (err error) {
	dir, err := tempdir.New(os.TempDir(), prefix)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Remove()) }()
	ctx, stop := untilSignal(context.Background(), signalHandlers{
		hangup: func() {},
		first:  func(os.Signal) { fmt.Fprintln(p.stderr, "\nStopping.") },
		exit: func(code int) {
			_ = dir.Remove() // best effort: the process is about to exit
			p.exit(code)
		},
	})
	err = run(ctx, dir.Path)
	if sig := stop(); sig != nil && errors.Is(err, context.Canceled) {
		return &exitError{code: signalExitCode(sig)}
	}
	return err
}

// interruptible calls run with a context that a signal cancels, so that run can delete its partial files.
func (p *process) interruptible(run func(ctx context.Context) error) error {
	ctx, stop := p.signalContext()
	err := run(ctx)
	if sig := stop(); sig != nil && err != nil {
		return &exitError{code: signalExitCode(sig)}
	}
	return err
}

// watch handles signals until got is closed. It returns the signal that triggered cancel.
func (s signalHandlers) watch(got <-chan os.Signal, cancel context.CancelFunc) (ending os.Signal) {
	var since time.Time // arrival of the first signal
	for sig := range got {
		switch {
		case sig == syscall.SIGHUP:
			s.hangup()
		case ending == nil:
			ending, since = sig, time.Now()
			s.first(sig)
			cancel()
		case time.Since(since) >= signalDebounce:
			s.exit(int(signalExitCode(sig)))
		}
	}
	cancel()
	return ending
}

// signalExitCode returns the conventional exit code of a process that sig terminated.
func signalExitCode(sig os.Signal) exitCode {
	if n, ok := sig.(syscall.Signal); ok {
		return exitCode(128 + int(n))
	}
	return exitFailed
}
