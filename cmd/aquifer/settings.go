package main

import (
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/intercept"
	"github.com/aquifer-fleet/aquifer/node"
)

// Environment variables that this command reads itself. They are not node settings.
const (
	serverVar = "AQUIFER_SERVER"
	crashVar  = "AQUIFER_CRASH_AT"
)

// settingFlags are the settings that have a flag. A flag wins over its variable.
type settingFlags struct {
	Port   portFlag `placeholder:"PORT" help:"Port of the API, in place of PORT or the port of AQUIFER_LISTEN."`
	Config nonEmpty `placeholder:"FILE" help:"YAML file with routes and the limits of each target, in place of CONFIG_PATH."`
	DB     nonEmpty `placeholder:"DIR" help:"Directory of the job store, in place of DB_PATH."`
}

// portFlag is a TCP port in decimal digits; empty if the flag is not given.
type portFlag string

// UnmarshalText checks the range, so that the error names the flag and not the variable.
func (f *portFlag) UnmarshalText(text []byte) error {
	n, err := strconv.ParseUint(strings.TrimSpace(string(text)), 10, 16)
	if err != nil || n == 0 {
		return fmt.Errorf("must be a whole number, 1 to 65535, got %q", text)
	}
	*f = portFlag(strconv.FormatUint(n, 10))
	return nil
}

// environ returns the flags that were set, as NAME=value entries.
func (f settingFlags) environ() []string {
	var list []string
	for name, value := range map[string]string{"PORT": string(f.Port), "CONFIG_PATH": string(f.Config), "DB_PATH": string(f.DB)} {
		if value != "" {
			list = append(list, name+"="+value)
		}
	}
	return list
}

// isSettingFlag reports whether an argument is one of settingFlags.
func isSettingFlag(arg string) bool {
	name, _, _ := strings.Cut(arg, "=")
	return name == "--port" || name == "--config" || name == "--db"
}

// settings loads the node's configuration from the environment and the flags. The error lists every problem.
func (p *process) settings(flags settingFlags) (node.Config, []node.Warning, error) {
	cfg, warnings, err := node.FromEnv(append(withoutCLIVars(p.environ), flags.environ()...), p.hostname) // the last entry of a name wins
	if err != nil {
		warn(p.stderr, warnings) // a misspelled name may explain the error
		return cfg, nil, &exitError{code: exitUsage, err: err}
	}
	if err := armCrashPoint(p.env(crashVar)); err != nil {
		return cfg, nil, &exitError{code: exitUsage, err: err}
	}
	if host, _, err := net.SplitHostPort(cfg.Listen); err == nil && flags.Port != "" {
		cfg.Listen = net.JoinHostPort(host, string(flags.Port))
	}
	if cfg.ConfigPath == "" {
		warnings = append(warnings, unloadedFiles()...)
	}
	return cfg, warnings, nil
}

// unloadedFiles warns of a YAML file in the working directory, which a user may expect the node to find by itself.
func unloadedFiles() (warnings []node.Warning) {
	for _, name := range []string{"aquifer.yaml", "aquifer.yml"} {
		if _, err := os.Stat(name); err == nil {
			warnings = append(warnings, node.Warning{Name: "./" + name, Text: "the file is not loaded; pass --config " + name + " or set CONFIG_PATH"})
		}
	}
	return warnings
}

// env returns the value of an environment variable. It is for commands that do not load the node's settings.
func (p *process) env(name string) string {
	for _, entry := range p.environ {
		if n, value, _ := strings.Cut(entry, "="); n == name {
			return value
		}
	}
	return ""
}

// withoutCLIVars returns environ without this command's own variables, which the node would warn about as unknown.
func withoutCLIVars(environ []string) []string {
	return slices.DeleteFunc(slices.Clone(environ), func(entry string) bool {
		name, _, _ := strings.Cut(entry, "=")
		return name == serverVar || name == crashVar || name == runTargetsVar || name == runIDVar || name == intercept.RestoreVariable
	})
}

// configCommand prints the settings that a node would run with.
type configCommand struct{ settingFlags }

func (c configCommand) Run(p *process) error {
	cfg, warnings, err := p.settings(c.settingFlags)
	if err != nil {
		return err
	}
	warn(p.stderr, warnings)
	return cfg.Print(p.stdout)
}

func warn(w io.Writer, warnings []node.Warning) {
	for _, warning := range warnings {
		_, _ = fmt.Fprintf(w, "aquifer: warning: %s: %s\n", printable(warning.Name), printable(warning.Text))
	}
}

func (*configCommand) examples() string {
	return `Examples:
  aquifer config                            what a node here would run with
  AQUIFER_LOG=json aquifer config           the same with one more setting
  aquifer config --config targets.yaml      with limits for your targets

It validates the settings as serve does. If any are invalid, it lists them all and exits with 2.
The output is an environment file with secrets redacted. See docs/reference/settings.md for value formats.
`
}
