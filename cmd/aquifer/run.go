//go:build unix

package main

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strconv"
	"text/tabwriter"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/replay"
	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/runner"
)

// The variables that aquifer run sets for a nested run, and to find its command's descendants.
const runTargetsVar, runIDVar = runner.TargetsVariable, runner.IDVariable

// runCommand runs a program whose API calls go through a node.
type runCommand struct {
	Resume        runName    `placeholder:"NAME" help:"Keep successful responses under this name, and replay those of earlier runs."`
	RPS           nonEmpty   `name:"rps" xor:"rate" placeholder:"RATE" help:"Limit each API to this rate, such as 5 or 300/min. By default, its own limits set the pace."`
	RPM           rpmFlag    `name:"rpm" xor:"rate" placeholder:"N" help:"Limit each API to this many requests a minute."`
	TPM           nonEmpty   `name:"tpm" placeholder:"TOKENS" help:"Limit each API to this many tokens a minute."`
	MaxTokens     tokenCount `placeholder:"TOKENS" help:"Reject further calls once the command has used this many input and output tokens."`
	MaxConcurrent nonEmpty   `placeholder:"N" help:"Limit each API to this many calls in flight."`
	MaxWait       nonEmpty   `placeholder:"TIME" help:"How long a call may wait to start (default 1h)."`
	Config        nonEmpty   `placeholder:"FILE" help:"YAML file with more routes and limits."`
	Intercept     bool       `help:"Catch the calls with an HTTPS proxy and a temporary CA, and leave every URL unchanged."`
	Quiet         bool       `short:"q" help:"Print no status line and no summary."`
	Console       bool       `help:"Print the address of the web console."`
	Command       []string   `arg:"" passthrough:"partial" help:"The command and its arguments."`
}

func (c runCommand) Run(p *process) error {
	if c.Command[0] == "--" {
		c.Command = c.Command[1:]
	}
	if len(c.Command) == 0 {
		return fail(exitUsage, "a command must follow --, as in: aquifer run -- python eval.py")
	}
	dir, err := p.responsesDir()
	if err != nil && c.Resume != "" {
		return err
	}
	var stateDir string
	if dir != "" {
		stateDir = filepath.Dir(string(dir))
	}
	code, err := runner.Run(runner.Options{
		TPM: string(c.TPM), MaxTokens: int64(c.MaxTokens), StateDir: stateDir,
		Command: c.Command, Environ: p.environ, Stderr: p.stderr,
		Config: string(c.Config), RPS: cmp.Or(c.RPM.rate, string(c.RPS)), MaxConcurrent: string(c.MaxConcurrent), MaxWait: string(c.MaxWait),
		Resume: string(c.Resume), Responses: dir, Quiet: c.Quiet, Console: c.Console, Intercept: c.Intercept,
	})
	switch {
	case errors.As(err, new(runner.ConfigError)):
		return &exitError{code: exitUsage, err: err}
	case err != nil:
		return err
	}
	return &exitError{code: exitCode(code)}
}

func (*runCommand) examples() string {
	return `Examples:
  aquifer run -- python eval.py                  calls wait for their quota instead of failing with 429
  aquifer run --resume eval -- python eval.py    after a crash, pay only for the remaining calls
  aquifer run --max-concurrent 4 -- node app.js  for a server that states no limits
  aquifer run --max-tokens 2000000 -- ./agent    a bound for a runaway loop

It sets OPENAI_BASE_URL, ANTHROPIC_BASE_URL and those of other SDKs for the command. A base URL that is
already set becomes the target. Your commands share one node, which ends after the last. The exit code is
the command's. If a signal ends the command, the code is 128 plus the signal's number. If there is no such
command, it is 127.

When the command exits, its calls are cancelled, unless you have passed --resume. A nested aquifer run
needs another name for --resume. Commands that share a node also share limits such as --rps, and the
later value wins. The node ignores the AQUIFER_ settings. For each route in --config, the command gets a
variable with its base URL, such as LLM_BASE_URL for the route llm.

Try next: aquifer runs list
`
}

// runNodeCommand is the process that the commands of aquifer run share.
type runNodeCommand struct{}

func (runNodeCommand) Run(p *process) error { return runner.ServeNode(p.environ) }

// tokenCount is the value of --max-tokens.
type tokenCount int64

// UnmarshalText rejects 0, which would allow no call.
func (n *tokenCount) UnmarshalText(text []byte) error {
	value, err := strconv.ParseInt(string(text), 10, 64)
	if err != nil || value < 1 {
		return fmt.Errorf("must be a whole number, 1 or more, got %q", text)
	}
	*n = tokenCount(value)
	return nil
}

// runName is a name of --resume.
type runName string

// UnmarshalText rejects a name that is not a plain file name.
func (n *runName) UnmarshalText(text []byte) error {
	*n = runName(text)
	return replay.CheckName(string(text))
}

// responsesDir returns the directory of --resume, as the XDG Base Directory Specification places it.
func (p *process) responsesDir() (replay.Dir, error) {
	state := p.env("XDG_STATE_HOME")
	if !filepath.IsAbs(state) {
		state = filepath.Join(p.env("HOME"), ".local", "state")
	}
	if !filepath.IsAbs(state) {
		return "", fail(exitUsage, "HOME or XDG_STATE_HOME must be an absolute path, got %q and %q", p.env("HOME"), p.env("XDG_STATE_HOME"))
	}
	return replay.Dir(filepath.Join(state, "aquifer", "runs")), nil
}

// runsCommand manages the responses that aquifer run --resume keeps.
type runsCommand struct {
	List   runsListCommand   `cmd:"" default:"1" help:"List the names that aquifer run --resume has kept responses under."`
	Delete runsDeleteCommand `cmd:"" help:"Delete the responses of a name."`
}

type runsListCommand struct{}

func (runsListCommand) Run(p *process) error {
	dir, err := p.responsesDir()
	if err != nil {
		return err
	}
	list, err := dir.List()
	if err != nil {
		return err
	}
	if len(list) == 0 {
		fmt.Fprintf(p.stderr, "No responses are kept in %s.\n", dir)
		return nil
	}
	fmt.Fprintf(p.stderr, "In %s:\n", dir)
	table := tabwriter.NewWriter(p.stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NAME\tRESPONSES\tSIZE\tLAST RUN")
	for _, r := range list {
		responses := strconv.Itoa(r.Responses)
		if r.Responses < 0 {
			responses = "unreadable"
		}
		fmt.Fprintf(table, "%s\t%s\t%.1f MB\t%s\n", printable(r.Name), responses, float64(r.Bytes)/(1<<20), r.Modified.Format(time.DateTime))
	}
	return table.Flush()
}

type runsDeleteCommand struct {
	Names []runName `arg:"" name:"name" help:"A name that was given to --resume."`
}

func (c runsDeleteCommand) Run(p *process) error {
	dir, err := p.responsesDir()
	if err != nil {
		return err
	}
	for _, name := range c.Names {
		if err := dir.Delete(string(name)); errors.Is(err, fs.ErrNotExist) {
			return fail(exitFailed, "no responses are kept under %q; see aquifer runs list", name)
		} else if err != nil {
			return err
		}
	}
	return nil
}
