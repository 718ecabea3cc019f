package main

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"time"

	"github.com/alecthomas/kong"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node/client"
)

// commands is the command-line grammar. Each command's Run method returns nil or an error, which may carry an exit code.
type commands struct {
	Version versionFlag `help:"Print the version and exit."`

	Proxy proxyCommand `cmd:"" group:"Servers:" help:"Balance HTTP servers at localhost:8088, with no configuration."`
	Serve serveCommand `cmd:"" group:"Servers:" default:"1" help:"Run a node. This is the default command."`

	Wrap  runCommand   `cmd:"" group:"Models:" name:"run" help:"Run a program whose model calls wait for their quota."`
	Batch batchCommand `cmd:"" group:"Models:" help:"Send a file of prompts to a model, and write a file of results."`
	Runs  runsCommand  `cmd:"" group:"Models:" help:"List and delete the responses that run --resume keeps."`

	Job jobCommand `cmd:"" group:"Jobs:" help:"Submit and inspect jobs."`
	MCP mcpCommand `cmd:"" group:"Jobs:" name:"mcp" help:"Offer a node's queue to an MCP client, over stdio."`

	WS wsCommand `cmd:"" group:"WebSockets:" name:"ws" help:"Talk to a WebSocket backend through a node."`

	Token tokenCommand `cmd:"" group:"Users:" help:"Add, list and remove the tokens in a node's token files."`
	Who   userCommand  `cmd:"" group:"Users:" name:"user" help:"Show one user's jobs, calls, sessions, usage and limits in the fleet."`
	Usage usageCommand `cmd:"" group:"Users:" help:"Show the calls and tokens of each user, by day, route and model."`

	State statusCommand  `cmd:"" group:"Operation:" name:"status" help:"Show what a region is doing: its jobs, busy targets and routes."`
	Hosts targetsCommand `cmd:"" group:"Operation:" name:"targets" help:"List, pause and limit targets."`
	Check healthCommand  `cmd:"" group:"Operation:" name:"health" help:"Check a node's health and report it in the exit code."`
	Save  backupCommand  `cmd:"" group:"Operation:" name:"backup" help:"Save a backup of a running node."`
	Load  restoreCommand `cmd:"" group:"Operation:" name:"restore" help:"Create a node's files from a backup."`

	Init  initCommand       `cmd:"" group:"Fleet:" help:"Write the secrets and settings of a whole fleet into a folder."`
	Whole fleetCommand      `cmd:"" group:"Fleet:" name:"fleet" help:"Show what is wrong in any region or node, and what to do."`
	Nodes clusterCommand    `cmd:"" group:"Fleet:" name:"cluster" help:"Show the nodes of a cluster and the owner of a tenant."`
	Ops   operationsCommand `cmd:"" group:"Fleet:" name:"operations" help:"List or withdraw the cancellations and deletions stored for absent nodes."`
	Fleet regionsCommand    `cmd:"" group:"Fleet:" name:"regions" help:"Show the other regions, or drain one."`

	Valid      checkCommand      `cmd:"" group:"Setup:" name:"check" help:"Say whether a configuration is valid."`
	Conf       configCommand     `cmd:"" group:"Setup:" name:"config" help:"Print the settings that a node would run with."`
	Reload     reloadCommand     `cmd:"" group:"Setup:" help:"Make a node read its YAML file, certificate, tokens and peer secret again."`
	Completion completionCommand `cmd:"" group:"Setup:" help:"Print the script that sets up Tab completion in bash, zsh or fish."`
	Vers       versionCommand    `cmd:"" group:"Setup:" name:"version" help:"Print the version."`

	Demo  demoCommand  `cmd:"" group:"Try it out:" help:"Watch Aquifer work, with simulated servers and clients."`
	Pilot pilotCommand `cmd:"" group:"Try it out:" help:"Measure a backend under a burst, with and without Aquifer."`
	Sink  sinkCommand  `cmd:"" group:"Try it out:" help:"Run a test target and webhook receiver that prints every request."`

	RunNode  runNodeCommand  `cmd:"" hidden:""`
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
		kong.TypeMapper(reflect.TypeFor[time.Duration](), kong.MapperFunc(decodeDuration)),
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
		return reportUsage(p, err)
	}
	if err := checkRepeatedFlags(ctx); err != nil {
		return report(p.stderr, err)
	}
	return report(p.stderr, runSelected(p, ctx))
}

// checkRepeatedFlags rejects a filter's flag that is given twice, because the parser would drop the first value and the command would
// cover less than the user meant. Any other flag overrides an earlier one, which wrapper scripts rely on.
func checkRepeatedFlags(ctx *kong.Context) error {
	seen := make(map[*kong.Flag]bool)
	for _, step := range ctx.Path {
		if f := step.Flag; f != nil && f.Tag.Has("once") {
			if seen[f] {
				return fail(exitUsage, "--%s must be given only once; run the command once for each value", f.Name)
			}
			seen[f] = true
		}
	}
	return nil
}

// runSelected runs the selected command, with a client if the command embeds nodeFlags.
func runSelected(p *process, ctx *kong.Context) error {
	remote, ok := ctx.Selected().Target.Addr().Interface().(interface {
		client(*process) (*client.Client, error)
	})
	if !ok {
		return ctx.Run()
	}
	node, err := remote.client(p)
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
func reportUsage(p *process, err error) exitCode {
	command := "aquifer"
	var parse *kong.ParseError
	if errors.As(err, &parse) && parse.Context.Selected() != nil {
		command = parse.Context.Selected().FullPath()
	}
	message := err.Error()
	for _, arg := range p.args { // the parser quotes an unexpected one
		message = strings.ReplaceAll(message, arg, display.Value(arg))
	}
	_, _ = fmt.Fprintf(p.stderr, "aquifer: %s\nSee %s --help.\n", display.Lines(message), command)
	return exitUsage
}
