package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// checkCommand validates a configuration.
type checkCommand struct {
	File   nonEmpty `arg:"" optional:"" help:"YAML file (default: CONFIG_PATH, or else ./aquifer.yaml)."`
	Config nonEmpty `hidden:""` // as serve and config take the file
}

func (c checkCommand) Run(p *process) error {
	if c.File != "" && c.Config != "" {
		return fail(exitUsage, "give either FILE or --config")
	}
	file := nonEmpty(p.findConfig(cmp.Or(c.File, c.Config)))
	cfg, warnings, err := p.settings(settingFlags{Config: file})
	if err != nil {
		return err
	}
	warn(p.stderr, warnings)
	verdict := "the settings are valid; there is no YAML file"
	if cfg.ConfigPath != "" {
		routes := strings.Join(slices.Sorted(maps.Keys(cfg.Routes)), ", ")
		verdict = fmt.Sprintf("%s is valid; routes: %s", printable(cfg.ConfigPath), cmp.Or(routes, "none"))
	}
	_, err = fmt.Fprintln(p.stdout, verdict)
	return err
}

// findConfig returns the YAML file that a flag names, or else CONFIG_PATH, or else the one in the working directory, or "".
func (p *process) findConfig(flag nonEmpty) string {
	file := cmp.Or(string(flag), p.env("CONFIG_PATH"))
	if found := unloadedFiles(); file == "" && found != nil {
		return found[0].Name
	}
	return file
}

func (*checkCommand) examples() string {
	return `Examples:
  aquifer check
  aquifer check team.yaml && aquifer reload

It validates the file and the environment as serve does, so the variables that api_key_env names must
be set. It lists every problem and exits with 2 if there is one. It contacts no node or backend.
`
}
