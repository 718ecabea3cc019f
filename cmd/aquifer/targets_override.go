package main

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// resolveRoute returns the host of the route with the given name, or else the name.
func resolveRoute(ctx context.Context, remote *client.Client, name string) string {
	routes, _ := remote.Routes(ctx, "") // the override's own request reports an error
	for _, r := range routes {
		if r.Name == name {
			return hostOfRoute(r)
		}
	}
	return name
}

func hostOfRoute(r client.Route) string {
	if r.PoolID != "" {
		return job.PoolHost(r.PoolID)
	}
	return job.Lane{Target: job.TargetOf(r.URL)}.Host()
}

// limitCommand replaces or removes the limit override of a host.
type limitCommand struct {
	RPS           *rateFlag      `name:"rps" xor:"rps" placeholder:"RATE" help:"Requests a second, or a rate such as 300/min."`
	RPM           *rpmFlag       `name:"rpm" xor:"rps" placeholder:"N" help:"Requests a minute."`
	MaxConcurrent *int           `xor:"concurrent" placeholder:"N" help:"Requests in flight."`
	For           *time.Duration `xor:"for" placeholder:"TIME" help:"Remove the override after this long, such as 30m (default: never)."`
	Clear         bool           `xor:"rps,concurrent,for" help:"Remove the override."`
	Host          nonEmpty       `arg:"" name:"host" help:"HOST[:PORT], a URL, pool@ID, or the name of a route for its host."`
	scopeFlags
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
	list, err := remote.LimitTargetIn(ctx, c.scope(""), host, limits)
	if err != nil {
		return c.explain(err)
	}
	if len(list.Targets) == 0 || list.Targets[0].Target == "" {
		warnIfUnused(p, remote, c.scope(client.ScopeRegion), host, "; aquifer targets lists the hosts")
	}
	reportLeftOut(p, list)
	printWarnings(p, list, "lower_limit")
	if err := c.print(p.stdout, c.summed(p, remote, c.scope(client.ScopeNode), host, list.Targets)); err != nil {
		return err
	}
	return checkConfirmed(remote, list)
}

func (*limitCommand) examples() string {
	return `Examples:
  aquifer targets limit api.example.com --rpm 300 --max-concurrent 4
  aquifer targets limit api.example.com --rps 1 --for 30m --fleet
  aquifer targets limit api.example.com --clear --fleet

Each command replaces the host's earlier override, so a limit that it omits returns to the configured one.
An override survives restarts and applies only to the node at --server. With --region or --fleet, it also
covers nodes that start later. The limit is then a total for all those nodes together.
A node follows the latest command that covers it. With tokens, it needs an admin token.
`
}
