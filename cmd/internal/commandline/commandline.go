// Package commandline parses arguments and runs a subcommand for aquifer-bench and aquifer-scenario. The aquifer command does not use
// it, because it has richer help and more exit codes.
package commandline

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"syscall"

	"github.com/alecthomas/kong"
)

// Exit codes. Success is 0.
const (
	Failed = 1
	Usage  = 2
)

// Streams holds a command's output writers.
type Streams struct {
	Out io.Writer // results
	Err io.Writer // progress and errors
}

// Program is a command-line program with subcommands. It can be run only once.
type Program struct {
	Name, Description string
	// Commands points to a kong grammar: a struct whose fields are the subcommands. A subcommand's Run method may take a context,
	// Streams, and a logger that writes to Err.
	Commands any
}

// Main runs the subcommand that os.Args selects and returns the exit code. SIGINT and SIGTERM cancel the subcommand's context.
func (p Program) Main() int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	return p.Execute(ctx, os.Args[1:], Streams{Out: os.Stdout, Err: os.Stderr})
}

// Execute runs the subcommand that args selects and returns the exit code.
func (p Program) Execute(ctx context.Context, args []string, s Streams) int {
	exited := -1
	fail := func(code int, err error) int {
		fmt.Fprintf(s.Err, "%s: %v\n", p.Name, err)
		return code
	}
	parser, err := kong.New(p.Commands,
		kong.Name(p.Name),
		kong.Description(p.Description),
		kong.Writers(s.Out, s.Err),
		kong.Exit(func(code int) { exited = code }),
		kong.BindTo(ctx, (*context.Context)(nil)),
		kong.Bind(s, slog.New(slog.NewTextHandler(s.Err, nil))),
	)
	if err != nil {
		return fail(Usage, err)
	}
	command, err := parser.Parse(args)
	if exited >= 0 { // --help
		return exited
	}
	if err != nil {
		return fail(Usage, err)
	}
	if err := command.Run(); err != nil {
		return fail(Failed, err)
	}
	return 0
}
