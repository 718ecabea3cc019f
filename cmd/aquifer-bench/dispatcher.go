package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"strconv"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
	"github.com/aquifer-fleet/aquifer/internal/testkit/port"
)

// dispatcher is the running system under test: a node, the relay, a peer, or the first process of a cluster.
type dispatcher struct {
	*harness.Supervisor
	debug      string      // host:port of the debug listener; empty if there is none
	data       string      // directory of a node's store
	next       *dispatcher // the next process of its cluster, or nil
	otherHosts []string    // the other processes that clients call
	workers    []int       // the IDs of a peer's subprocesses
}

// cpuLimit limits the CPUs of each candidate, including the relay.
type cpuLimit struct {
	Processors int `help:"GOMAXPROCS of each contender, including the relay; 0 for its default."`
}

// env returns the limit as environment variables.
func (s cpuLimit) env() map[string]string {
	if s.Processors == 0 {
		return map[string]string{}
	}
	return map[string]string{"GOMAXPROCS": strconv.Itoa(s.Processors)}
}

// durability is a node's durability mode, as the command line spells it.
type durability string

const (
	durabilityDefault durability = "default" // an acknowledged job is synced to disk
	durabilityFlush   durability = "flush"   // an acknowledged job survives a process crash
)

// nodeOptions are the flags of every command that starts a node.
type nodeOptions struct {
	Node string            `help:"The aquifer binary under test." default:"./bin/aquifer" type:"path"`
	Env  map[string]string `help:"Extra environment for the node, as NAME=VALUE; overrides the benchmark's own settings." mapsep:"none"`
	Dir  string            `help:"Directory for the temporary databases, on the disk to measure (default: the system's temporary directory)." type:"path"`
}

// nodeSetup holds the settings that vary between benchmarks.
type nodeSetup struct {
	durability durability
	targets    string            // YAML with the targets' limits; empty means effectively unlimited
	env        map[string]string // extra environment
}

// withDefaults returns the setup with further variables, which its own override.
func (s nodeSetup) withDefaults(env map[string]string) nodeSetup {
	maps.Copy(env, s.env)
	s.env = env
	return s
}

// newNode prepares a node in dir.
func (o nodeOptions) newNode(dir string, setup nodeSetup) (*dispatcher, error) {
	if _, err := os.Stat(o.Node); err != nil {
		return nil, fmt.Errorf("no node to measure (build it, or name one with --node): %w", err)
	}
	n, err := harness.NewNode(nodeName, o.Node, dir, cmp.Or(setup.targets, rates("")))
	if err != nil {
		return nil, err
	}
	debug, err := port.Take()
	if err != nil {
		return nil, err
	}
	env := n.Env
	maps.Copy(env, map[string]string{
		"AQUIFER_DEBUG_ADDR": debug,
		// Admission limits are off, because the benchmarks queue up to a million jobs for one target.
		"AQUIFER_MAX_PENDING_PER_UPSTREAM":      "0",
		"AQUIFER_MAX_PENDING_WEBHOOKS_PER_USER": "0",
		"AQUIFER_SHUTDOWN_QUIESCE_MS":           "0",
		"AQUIFER_SHUTDOWN_TIMEOUT_SECONDS":      "10",
	})
	env["AQUIFER_PEBBLE_FLUSH_INTERVAL_MS"] = "0" // v0.12.0 has another default
	if setup.durability == durabilityFlush {
		env["AQUIFER_PEBBLE_FLUSH_INTERVAL_MS"] = "100"
	}
	maps.Copy(env, setup.env)
	maps.Copy(env, o.Env)
	n.Addr = env["AQUIFER_LISTEN"]
	return &dispatcher{Supervisor: n.Supervisor, debug: env["AQUIFER_DEBUG_ADDR"], data: n.Data()}, nil
}

// rates returns YAML that effectively disables rate limits, except for slowTarget if it is set.
func rates(slowTarget string) string {
	text := "defaults:\n  rps: 1000000000\n  max_concurrent: 4096\n"
	if slowTarget != "" {
		text += fmt.Sprintf("upstreams:\n  %q:\n    rps: 0.5\n    max_concurrent: 1\n", slowTarget)
	}
	return text
}
