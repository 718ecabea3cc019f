// Package agentrpc holds what the MCP and A2A adapters have in common: the checks of a JSON-RPC request over HTTP, waiting
// for a job's result, and the form in which an agent sees results and errors.
package agentrpc

import (
	"cmp"
	"runtime/debug"
	"slices"
)

// Version returns the version of the Aquifer module in this program.
func Version() string {
	const module, unknown = "github.com/aquifer-fleet/aquifer", "(devel)"
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return unknown
	}
	for _, m := range slices.Concat(info.Deps, []*debug.Module{&info.Main}) {
		if m.Path == module {
			return cmp.Or(m.Version, unknown)
		}
	}
	return unknown
}
