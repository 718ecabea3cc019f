package main

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"

	"github.com/aquifer-fleet/aquifer/internal/testkit/manual"
)

func TestEveryClientCommandTakesServer(t *testing.T) {
	parser, err := kong.New(&commands{})
	if err != nil {
		t.Fatal(err)
	}
	for _, leaf := range parser.Model.Leaves(true) {
		for _, flag := range leaf.Flags {
			if slices.Contains(flag.Envs, serverVar) && flag.Name != "server" {
				t.Errorf("aquifer %s names its node with --%s, want --server", leaf.Path(), flag.Name)
			}
		}
	}
}

func TestReferenceOfCommands(t *testing.T) {
	parser, err := kong.New(&commands{}, kong.Name("aquifer"))
	if err != nil {
		t.Fatal(err)
	}
	var index [][]string
	var sections string
	for _, leaf := range parser.Model.Leaves(true) {
		name := "aquifer " + leaf.Path()
		index = append(index, []string{fmt.Sprintf("[`%s`](#%s)", name, manual.Anchor(name)), leaf.Help})
		sections += "## " + name + "\n\n" + commandReference(leaf)
	}
	manual.Check(t, "cli.md", "exit codes", "```text\n"+exitTable+"```")
	manual.Check(t, "cli.md", "commands", manual.Table(index, "Command", "Purpose")+sections)
}

// commandReference returns a command's --help as Markdown.
func commandReference(command *kong.Node) string {
	plain := strings.NewReplacer("<", "&lt;", "[", `\[`, "*", `\*`)
	var rows [][]string
	for _, arg := range command.Positional {
		rows = append(rows, []string{manual.Code(arg.Summary()), plain.Replace(arg.Help)})
	}
	for _, flag := range command.Flags {
		if flag.Hidden {
			continue
		}
		help := plain.Replace(flag.Help)
		if len(flag.Envs) > 0 {
			help += " Its variable is " + manual.Code(flag.Envs...) + "."
		}
		rows = append(rows, []string{manual.Code(flag.String()), help})
	}
	text := fmt.Sprintf("%s\n\n```text\naquifer %s\n```\n\n", command.Help, command.Summary()) + manual.Table(rows, "Argument or flag", "Meaning")
	if c, ok := reflect.TypeAssert[exampleProvider](command.Target.Addr()); ok {
		text += "```text\n" + c.examples() + "```\n\n"
	}
	return text
}
