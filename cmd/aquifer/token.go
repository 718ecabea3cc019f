//go:build unix

package main

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/agentsetup"
	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/runner"
	"github.com/aquifer-fleet/aquifer/internal/disk/tokenfile"
)

// tokenCommand edits the token files. It contacts no node.
type tokenCommand struct {
	Add    tokenAddCommand    `cmd:"" help:"Create a token, and print the settings for each coding agent."`
	List   tokenListCommand   `cmd:"" help:"List the names and IDs of the tokens."`
	Remove tokenRemoveCommand `cmd:"" help:"Remove all tokens of a name, or one by its ID."`
}

type tokenAddCommand struct {
	Name   string    `arg:"" help:"The user, or a label for an API or admin token."`
	Role   tokenRole `enum:"user,api,admin" default:"user" help:"The kind of token: user, api or admin."`
	Config nonEmpty  `placeholder:"FILE" help:"YAML file with the routes (default: CONFIG_PATH, or else ./aquifer.yaml)."`
	Route  nonEmpty  `placeholder:"NAME" help:"Print settings for this route only."`
	Model  nonEmpty  `placeholder:"NAME" help:"The model in the settings."`
	nodeFlags
}

// tokenName excludes the characters that have a meaning in a token file.
var tokenName = regexp.MustCompile(`^[^\pC\pZ\x{FFFD}=,#"']+$`)

func (c *tokenAddCommand) Run(p *process) error {
	if !tokenName.MatchString(c.Name) {
		return fail(exitUsage, "the name must be text without spaces, quotes, commas, = and #, got %q", c.Name)
	}
	path := p.env(c.Role.variable())
	if path == "" {
		return fail(exitUsage, "set %s to the node's file of %s tokens", c.Role.variable(), c.Role)
	}
	token := "aq-" + strings.ToLower(rand.Text()+rand.Text())
	settings, err := c.agentSettings(p, token)
	if err != nil {
		return &exitError{code: exitUsage, err: err}
	}
	add := func(f tokenfile.File) tokenfile.File { return append(f, c.Role.line(c.Name, token)) }
	if err := editTokenFile(path, add); err != nil {
		return fmt.Errorf("%s: %w", c.Role.variable(), err)
	}
	fmt.Fprintf(p.stderr, "Added a token for %s to %s. A running node accepts it after aquifer reload.\n", c.Name, path)
	_, err = fmt.Fprintf(p.stdout, "%s\n%s", token, settings)
	return err
}

// agentSettings returns the text that follows a user's token.
func (c *tokenAddCommand) agentSettings(p *process, token string) (string, error) {
	if c.Role != userRole {
		return "", nil
	}
	routes, err := runner.ModelRoutes(p.findConfig(c.Config))
	if err != nil {
		return "", err
	}
	if name := string(c.Route); name != "" {
		target, ok := routes[name]
		if !ok {
			return "", fmt.Errorf("--route must name a route to models in the file of --config, got %q", name)
		}
		routes = map[string]string{name: target}
	}
	if len(routes) == 0 {
		fmt.Fprintln(p.stderr, "The agents' settings are left out, because --config names no file with a route to models.")
	}
	return agentsetup.Text(agentsetup.Options{Node: c.url(), Routes: routes, Token: token, Model: string(c.Model)})
}

func (*tokenAddCommand) examples() string {
	return `Examples:
  export AQUIFER_USER_TOKENS_FILE=users.txt AQUIFER_ADMIN_TOKENS_FILE=admin.txt
  aquifer token add ada --server https://aquifer.example.com
  aquifer token add bob --route llm --model qwen3-coder
  export AQUIFER_TOKEN=$(aquifer token add ops --role admin)

The first line of the output is the token. A user's token is followed by the settings for Codex,
opencode, Cline, Claude Code and Gemini CLI, with --server as the node's address. The token commands
edit files and contact no node, so reload the node afterwards.

Try next: aquifer reload
`
}

type tokenListCommand struct {
	JSON bool `name:"json" help:"Print the list as JSON."`
}

func (c *tokenListCommand) Run(p *process) error {
	tokens, err := p.listTokens()
	if err != nil {
		return err
	}
	if c.JSON {
		return printJSON(p.stdout, tokens)
	}
	table := tabwriter.NewWriter(p.stdout, 0, 0, 2, ' ', 0)
	fmt.Fprintln(table, "NAME\tROLE\tID\tFILE")
	for _, t := range tokens {
		fmt.Fprintf(table, "%s\t%s\t%s\t%s:%d\n", printable(cmp.Or(t.Name, "-")), t.Role, t.ID, printable(t.File), t.Line)
	}
	return table.Flush()
}

func (*tokenListCommand) examples() string {
	return `Examples:
  AQUIFER_USER_TOKENS_FILE=users.txt aquifer token list

It reads the files in AQUIFER_USER_TOKENS_FILE, AQUIFER_API_TOKENS_FILE and AQUIFER_ADMIN_TOKENS_FILE,
and prints no token.
`
}

type tokenRemoveCommand struct {
	Name nonEmpty `arg:"" help:"A name or an ID from aquifer token list."`
}

func (c *tokenRemoveCommand) Run(p *process) error {
	tokens, err := p.listTokens()
	if err != nil {
		return err
	}
	name := string(c.Name)
	tokens = slices.DeleteFunc(tokens, func(t listedToken) bool { return t.Name != name && t.ID != name })
	if len(tokens) == 0 {
		return fail(exitUsage, "no token in the token files has the name or ID %q; see aquifer token list", name)
	}
	for _, t := range tokens {
		if err := editTokenFile(t.File, func(f tokenfile.File) tokenfile.File { return f.Without(t.entry) }); err != nil {
			return fmt.Errorf("%s: %w", t.Role.variable(), err)
		}
		fmt.Fprintf(p.stderr, "Removed the %s token %s from %s. A running node accepts it until aquifer reload.\n", t.Role, t.ID, t.File)
	}
	return nil
}

func (*tokenRemoveCommand) examples() string {
	return `Examples:
  aquifer token remove ada && aquifer reload
  aquifer token remove 5f2b9c01             one of several tokens

In a cluster, copy the file to each node and reload each.
`
}
