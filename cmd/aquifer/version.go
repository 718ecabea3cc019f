package main

import (
	"cmp"
	"fmt"
	"io"
	"runtime"
	"runtime/debug"

	"github.com/alecthomas/kong"

	"github.com/aquifer-fleet/aquifer/internal/version"
)

// versionCommand prints the version.
type versionCommand struct{}

func (versionCommand) Run(p *process) error { return printVersion(p.stdout) }

// versionFlag is --version. It works with any command or none.
type versionFlag bool

// IgnoreDefault makes the flag act before a default command is chosen.
func (versionFlag) IgnoreDefault() {}

// BeforeReset prints the version before kong validates the rest of the command line.
func (versionFlag) BeforeReset(app *kong.Kong) error {
	defer app.Exit(0)
	return printVersion(app.Stdout)
}

func printVersion(w io.Writer) error {
	info, _ := debug.ReadBuildInfo()
	_, err := fmt.Fprintln(w, versionLine(info))
	return err
}

// versionLine formats the version, and the commit and commit date that the build recorded.
func versionLine(info *debug.BuildInfo) string {
	if info == nil {
		info = &debug.BuildInfo{}
	}
	stamp := map[string]string{}
	for _, s := range info.Settings {
		stamp[s.Key] = s.Value
	}
	return fmt.Sprintf("aquifer %s (commit %s of %s, %s %s/%s)", version.String(),
		cmp.Or(stamp["vcs.revision"], "unknown"), cmp.Or(stamp["vcs.time"], "unknown date"),
		runtime.Version(), runtime.GOOS, runtime.GOARCH)
}
