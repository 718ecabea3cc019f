//go:build !unix

package main

const runTargetsVar, runIDVar = "AQUIFER_RUN_TARGETS", "AQUIFER_RUN_ID"

// unixCommand replaces a command that needs file locks and passes descriptors between processes.
type unixCommand struct {
	Args []string `arg:"" optional:"" passthrough:"all" help:"Ignored."`
}

type (
	runCommand     = unixCommand
	batchCommand   = unixCommand
	runsCommand    = unixCommand
	tokenCommand   = unixCommand
	runNodeCommand = unixCommand
)

func (unixCommand) Run() error {
	return fail(exitUsage, "run, runs, batch and token need Linux or macOS; use WSL, or aquifer serve with a route")
}
