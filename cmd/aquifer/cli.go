package main

import (
	"errors"
	"fmt"
	"io"

	"github.com/alecthomas/kong"

	"github.com/aquifer-fleet/aquifer/node/client"
)

// commands is the command-line grammar. Each command's Run method returns nil or an error, which may carry an exit code.
type commands struct {
	Version versionFlag `help:"Print the version and exit."`

	Serve serveCommand   `cmd:"" default:"1" help:"Run a node. This is the default command."`
	Proxy proxyCommand   `cmd:"" help:"Balance HTTP servers at localhost:8088, with no configuration."`
	Wrap  runCommand     `cmd:"" name:"run" help:"Run a program whose calls to OpenAI, Anthropic and Gemini wait for their quota."`
	Runs  runsCommand    `cmd:"" help:"List and delete the responses that run --resume keeps."`
	Batch batchCommand   `cmd:"" help:"Send a file of prompts to a model, and write a file of results."`
	Demo  demoCommand    `cmd:"" help:"Watch a burst of jobs being accepted at once and dispatched at the rate limit."`
	Pilot pilotCommand   `cmd:"" help:"Find out whether Aquifer helps a backend: send a burst directly and through a node."`
	Job   jobCommand     `cmd:"" help:"Submit and inspect jobs."`
	State statusCommand  `cmd:"" name:"status" help:"Show what a node is doing: its jobs, busy targets and routes."`
	Usage usageCommand   `cmd:"" help:"Show the calls and tokens of each user, by day, route and model."`
	Token tokenCommand   `cmd:"" help:"Add, list and remove the tokens in a node's token files."`
	Hosts targetsCommand `cmd:"" name:"targets" help:"List, pause and limit targets."`
	WS    wsCommand      `cmd:"" name:"ws" help:"Talk to a WebSocket backend through a node."`
	MCP   mcpCommand     `cmd:"" name:"mcp" help:"Serve an MCP client on standard input and output with the queue of a running node."`
	Nodes clusterCommand `cmd:"" name:"cluster" help:"Show the nodes of a cluster and the owner of a tenant."`
	Fleet regionsCommand `cmd:"" name:"regions" help:"Show the other regions and their latencies."`
	Save  backupCommand  `cmd:"" name:"backup" help:"Save a backup of a running node."`
	Load  restoreCommand `cmd:"" name:"restore" help:"Create a node's files from a backup."`
	Check healthCommand  `cmd:"" name:"health" help:"Check a node's health and report it in the exit code."`
	Sink  sinkCommand    `cmd:"" help:"Run a test target and webhook receiver that prints every request."`
	Valid checkCommand   `cmd:"" name:"check" help:"Say whether a configuration is valid."`
	Conf  configCommand  `cmd:"" name:"config" help:"Print the settings that a node would run with."`
	Vers  versionCommand `cmd:"" name:"version" help:"Print the version."`

	Reload     reloadCommand     `cmd:"" help:"Make a node read its YAML file, certificate and token files again."`
	Completion completionCommand `cmd:"" help:"Print the script that sets up Tab completion in bash, zsh or fish."`

	RunNode runNodeCommand `cmd:"" hidden:""`

	DemoNode demoNodeCommand `cmd:"" hidden:""`
}

// run parses the arguments, runs the selected command and returns the exit code.
func run(p *process) exitCode {
	var cli commands
	var handled bool // --help or --version has already printed its output
	parser, err := kong.New(&cli,
		kong.Name("aquifer"),
		kong.Description(description),
		kong.Writers(p.stdout, p.stderr),
		kong.Exit(func(int) { handled = true }),
		kong.ConfigureHelp(kong.HelpOptions{Compact: true, FlagsLast: true, WrapUpperBound: 100}),
		kong.Help(printHelp),
		kong.Bind(p),
	)
	if err != nil {
		return report(p.stderr, err)
	}
	if line := p.env(completionVar); line != "" {
		return complete(parser, line)
	}
	ctx, err := parser.Parse(normalizeArgs(p.args))
	switch {
	case handled:
		return exitDone
	case err != nil:
		return reportUsage(p.stderr, err)
	}
	return report(p.stderr, runSelected(ctx))
}

// runSelected runs the selected command, with a client if the command embeds nodeFlags.
func runSelected(ctx *kong.Context) error {
	remote, ok := ctx.Selected().Target.Addr().Interface().(interface {
		client() (*client.Client, error)
	})
	if !ok {
		return ctx.Run()
	}
	node, err := remote.client()
	if err != nil {
		return err
	}
	return ctx.Run(node)
}

// normalizeArgs rewrites three common spellings: -version, help as a command, and serve's flags without the word serve.
func normalizeArgs(args []string) []string {
	switch {
	case len(args) == 1 && args[0] == "-version":
		return []string{"--version"}
	case len(args) > 0 && args[0] == "help":
		return append(args[1:len(args):len(args)], "--help")
	case len(args) > 0 && isSettingFlag(args[0]):
		return append([]string{"serve"}, args...)
	default:
		return args
	}
}

// reportUsage prints a usage error and points to the help of the selected command.
func reportUsage(stderr io.Writer, err error) exitCode {
	command := "aquifer"
	var parse *kong.ParseError
	if errors.As(err, &parse) && parse.Context.Selected() != nil {
		command = parse.Context.Selected().FullPath()
	}
	_, _ = fmt.Fprintf(stderr, "aquifer: %v\nSee %s --help.\n", err, command)
	return exitUsage
}
