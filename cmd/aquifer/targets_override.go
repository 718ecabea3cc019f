package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// resolveRoute returns the host of the route with the given name, or else the name.
func resolveRoute(ctx context.Context, remote *client.Client, name string) string {
	routes, _ := remote.Routes(ctx, "") // an earlier release has no GET /routes, and the override's request reports any other error
	for _, r := range routes {
		if r.Name == name && r.PoolID != "" {
			return job.PoolHost(r.PoolID)
		}
		if r.Name == name {
			return job.Lane{Target: job.TargetOf(r.URL)}.Host()
		}
	}
	return name
}

// limitCommand replaces or removes the limit override of a host.
type limitCommand struct {
	RPS           *rateFlag      `name:"rps" xor:"rps" placeholder:"RATE" help:"Requests a second, or a rate such as 300/min."`
	RPM           *rpmFlag       `name:"rpm" xor:"rps" placeholder:"N" help:"Requests a minute."`
	MaxConcurrent *int           `xor:"concurrent" placeholder:"N" help:"Requests in flight."`
	For           *time.Duration `xor:"for" placeholder:"TIME" help:"Remove the override after this long, such as 30m (default: never)."`
	Clear         bool           `xor:"rps,concurrent,for" help:"Remove the override."`
	Fleet         bool           `help:"Give each running node of every region this override."`
	Host          nonEmpty       `arg:"" name:"host" help:"HOST[:PORT] as in a job's URL, pool@ID, or the name of a route for its host."`
	targetFlags
}

func (c *limitCommand) Run(p *process, remote *client.Client) error {
	if c.RPM != nil {
		c.RPS = &c.RPM.rps
	}
	if c.RPS == nil && c.MaxConcurrent == nil && !c.Clear {
		return fail(exitUsage, "give --rps, --max-concurrent or --clear")
	}
	limits := client.TargetLimits{RPS: (*float64)(c.RPS), MaxConcurrent: c.MaxConcurrent}
	if c.For != nil {
		if *c.For < time.Second {
			return fail(exitUsage, "--for must be at least 1s, got %s", *c.For)
		}
		limits.TTLSeconds = int64(*c.For / time.Second)
	}
	ctx := context.Background()
	host := resolveRoute(ctx, remote, string(c.Host))
	scope := ""
	if c.Fleet {
		scope = client.ScopeFleet
	}
	list, err := remote.LimitTargetIn(ctx, scope, host, limits)
	if err != nil {
		return c.explain(err)
	}
	// The node accepts any host, so a misspelled one would otherwise go unnoticed.
	if len(list.Targets) == 0 || list.Targets[0].Target == "" {
		fmt.Fprintf(p.stderr, "aquifer: warning: the node has no recent job for %s; aquifer targets lists the hosts\n", printable(host))
	}
	if list.OnlyThisNode {
		fmt.Fprintln(p.stderr, "aquifer: warning: other nodes send too, and keep their limits; add --fleet to change those of each node")
	}
	if err := c.print(p.stdout, list.Targets); err != nil {
		return err
	}
	if list.Scope != scope {
		return errors.New("the node runs an earlier release, which has ignored --fleet; repeat the command at each node without it")
	}
	return checkConfirmed(list)
}

func (*limitCommand) examples() string {
	return `Examples:
  aquifer targets limit api.example.com --rpm 300 --max-concurrent 4
  aquifer targets limit api.example.com --rps 1 --for 30m
  aquifer targets limit api.example.com --clear

Each command replaces the host's earlier override, so a limit that it omits returns to the configured one.
An override survives restarts and applies only to the node at --server. With --fleet, each node gets the
whole limit, so three nodes may send three times as much. With tokens, it needs an admin token.
`
}
