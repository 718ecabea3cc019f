package main

import (
	"errors"
	"fmt"
	"io"

	"github.com/aquifer-fleet/aquifer/internal/display"
)

// exitCode is the exit status of the process.
type exitCode int

// The exit codes. A command that is interrupted by a signal exits with 128 plus the signal's number.
const (
	exitDone      exitCode = 0
	exitFailed    exitCode = 1
	exitUsage     exitCode = 2
	exitJobFailed exitCode = 3
	exitNotFound  exitCode = 4
	exitTryLater  exitCode = 5
)

// exitTable documents the exit codes in --help.
const exitTable = `Exit codes:
  0    success, including a server's graceful shutdown
  1    failed
  2    wrong usage, bad configuration, or a job that the node rejects as invalid
  3    the job failed (job watch, job submit --wait), or a line of a batch
  4    there is no such job, or the node has no cluster or regions
  5    the node is unreachable or is not accepting jobs: try again later
  130  ended by Ctrl-C (143: by SIGTERM) before its work was done
`

// exitError is an error that carries an exit code.
type exitError struct {
	code exitCode
	err  error // nil if the command has already printed the reason
}

func fail(code exitCode, format string, args ...any) error {
	return &exitError{code: code, err: fmt.Errorf(format, args...)}
}

func (f *exitError) Error() string {
	if f.err == nil {
		return fmt.Sprintf("exit code %d", f.code)
	}
	return f.err.Error()
}

func (f *exitError) Unwrap() error { return f.err }

// report prints a command's error, if any, and returns the exit code.
func report(stderr io.Writer, err error) exitCode {
	var f *exitError
	switch {
	case err == nil:
		return exitDone
	case !errors.As(err, &f):
		f = &exitError{code: exitFailed, err: err}
	}
	if f.err != nil {
		_, _ = fmt.Fprintf(stderr, "aquifer: %s\n", display.Lines(err.Error()))
	}
	return f.code
}
