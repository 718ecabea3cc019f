package main

import (
	"fmt"
	"io"
	"strings"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/fleetfiles"
)

// initCommand writes the configuration of a fleet.
type initCommand struct {
	Dir    nonEmpty `arg:"" name:"folder" help:"New folder for the files, or one that this command has written."`
	Hosts  []string `arg:"" optional:"" sep:"none" name:"region=hosts" help:"A region and its comma-separated hosts, each with an optional :PORT."`
	Valkey nonEmpty `placeholder:"URL" help:"Valkey that all nodes share, for copies of jobs and for idempotency keys."`
}

func (c *initCommand) Run(p *process) error {
	if strings.Contains(string(c.Dir), "=") {
		return fail(exitUsage, "the first argument must be a folder, got %q", string(c.Dir))
	}
	fleet, err := fleetfiles.Plan(string(c.Dir), c.Hosts, string(c.Valkey))
	if err != nil {
		return &exitError{code: exitUsage, err: err}
	}
	if err := fleet.Write(); err != nil {
		return err
	}
	_, err = io.WriteString(p.stdout, c.instructions(fleet))
	return err
}

// instructions says how to start and check the nodes.
func (c *initCommand) instructions(fleet *fleetfiles.Fleet) string {
	var start, restart, b strings.Builder
	for _, n := range fleet.Nodes {
		line := fmt.Sprintf("  env $(cat %s.env) aquifer    # %s\n", printable(n.ID), printable(n.URL()))
		if n.Added {
			start.WriteString(line)
		} else if n.Changed {
			restart.WriteString(line)
		}
	}
	regions := fleet.Regions()
	fmt.Fprintf(&b, "%s has the files of %s in %s. Keep it private, because it holds their secrets.\n",
		printable(string(c.Dir)), plural(len(fleet.Nodes), "node"), plural(len(regions), "region"))
	if start.Len() > 0 {
		b.WriteString("\nCopy the folder to each new host, and start its node in that folder:\n" + start.String())
		fmt.Fprintf(&b, "To run it under systemd, see %s.\n", fleetfiles.UnitFile)
	}
	if len(fleet.Notes) > 0 {
		b.WriteString("\nCheck these files before you copy them:\n")
	}
	for _, note := range fleet.Notes {
		fmt.Fprintf(&b, "  %s\n", printable(note))
	}
	if restart.Len() > 0 {
		b.WriteString("\nThe settings of these nodes have changed. Copy the new files, and restart them one at a time:\n" + restart.String())
	}
	fmt.Fprintf(&b, `
Check the fleet, from the folder:
  export AQUIFER_SERVER=%s AQUIFER_TOKEN=$(head -n 1 secrets/admin-tokens)
  aquifer fleet

Give your clients the token in secrets/api-tokens. They may call any node, or a region's front door on another host:
  HAPROXY_BIND=0.0.0.0 haproxy -f haproxy-%s.cfg

The nodes use plain HTTP, so keep their ports in a private network.
`, printable(fleet.Nodes[0].URL()), printable(regions[0]))
	switch {
	case !fleet.Replicates():
		b.WriteString("The nodes of a region keep copies of each other's jobs. Without --valkey, no copy outlives its region.\n")
	case len(regions) == 2:
		b.WriteString("With two regions, a lost region's jobs wait until you run: aquifer cluster takeover --region NAME\n")
	}
	if len(regions) > 1 && start.Len() > 0 {
		b.WriteString("Jobs and their data may leave a region that fails. To forbid that, set AQUIFER_REGION_FAILOVER=off.\n")
	}
	return b.String()
}

func (*initCommand) examples() string {
	return `Examples:
  aquifer init fleet ord=10.0.0.1,10.0.0.2 ams=10.1.0.1,10.1.0.2 --valkey valkey://10.0.0.9:6379
  aquifer init fleet ams=10.1.0.3                            add a node
  aquifer init trial local=localhost:8081,localhost:8082     two nodes on this machine

It writes secrets, tokens, an environment file for each node, the YAML file, a systemd unit, and an HAProxy
file for each region. It never changes a secret, and it starts and copies nothing.
See docs/operate/fleet.md.

The command rejects a public IP address, because the nodes use plain HTTP. A node listens on its IP address, or
on all interfaces if it has a name, and gossips at the port that is 134 below its own. If you start a
node with env $(cat FILE), keep comments and values with spaces out of that file.
`
}
