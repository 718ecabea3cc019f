package main

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/alecthomas/kong"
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

// docs/reference/cli.md documents every command, flag and exit code.
func TestCLIPageIsComplete(t *testing.T) {
	raw, err := os.ReadFile("../../docs/reference/cli.md")
	if err != nil {
		t.Fatal(err)
	}
	page := string(raw)
	if !strings.Contains(page, exitTable) {
		t.Errorf("the exit codes differ from those of --help:\n%s", exitTable)
	}
	parser, err := kong.New(&commands{})
	if err != nil {
		t.Fatal(err)
	}
	for _, leaf := range parser.Model.Leaves(true) {
		if !strings.Contains(page, "aquifer "+leaf.Path()) {
			t.Errorf("aquifer %s is not described", leaf.Path())
		}
		for _, flag := range leaf.Flags {
			if !strings.Contains(page, "`--"+flag.Name+"`") {
				t.Errorf("--%s of aquifer %s is not described", flag.Name, leaf.Path())
			}
		}
	}
}
