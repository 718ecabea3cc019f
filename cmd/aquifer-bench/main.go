// Command aquifer-bench measures a node from outside: its throughput, its cost per job, its startup with a large backlog, and whether
// its resource use grows over time. See README.md.
//
// It runs its own target and webhook receiver and tracks every job. Its baseline, measured in the same run, is a relay that makes the
// same HTTP hops and stores nothing. It listens only on loopback, stops every process that it starts, and removes its files. It fails
// if a job is lost or duplicated. Speed is only reported.
package main

import (
	"os"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

// commands is the command line.
type commands struct {
	E2E      e2eCmd      `cmd:"" name:"e2e" help:"Measure the whole path against the relay."`
	Gate     gateCmd     `cmd:"" help:"Measure both durability modes and compare the figures with their goals."`
	Cost     costCmd     `cmd:"" help:"Compare the CPU time of a job and of a chat call between two builds."`
	Backlog  backlogCmd  `cmd:"" help:"Measure restart time and accept rate with a large backlog."`
	Delayed  delayedCmd  `cmd:"" help:"Measure how memory use depends on the number of delayed jobs."`
	Soak     soakCmd     `cmd:"" help:"Run a long test with restarts, and check that resource use does not grow."`
	Pace     paceCmd     `cmd:"" help:"Measure the accuracy of rate limits and the fairness between tenants."`
	Proxy    proxyCmd    `cmd:"" help:"Measure POST /proxy against a reverse proxy that stores nothing."`
	Route    routeCmd    `cmd:"" help:"Measure chat calls, streams and pages through a named route against other proxies."`
	Overload overloadCmd `cmd:"" help:"Measure useful work and a light user's wait as the load on a simulated service rises."`
	Cache    cacheCmd    `cmd:"" help:"Measure balancers in front of simulated inference servers that cache prompts."`
	WS       wsCmd       `cmd:"" name:"ws" help:"Measure WebSocket sessions against a proxy that records nothing, or against Centrifugo."`
	Appends  appendsCmd  `cmd:"" help:"Measure a server's appends to sessions, beside Centrifugo's publications."`
	Fleet    fleetCmd    `cmd:"" help:"Measure how much work a cluster does, and what its membership costs."`

	Sinks sinksCmd `cmd:"" hidden:"" help:"The target and the webhook receiver, as e2e starts them."`
	Relay relayCmd `cmd:"" hidden:"" help:"The relay, as e2e starts it."`

	ProxyTarget  proxyTargetCmd  `cmd:"" hidden:"" help:"The target, as proxy starts it."`
	ReverseProxy reverseProxyCmd `cmd:"" hidden:"" help:"The reverse proxy, as proxy and route start it."`
	RouteTarget  routeTargetCmd  `cmd:"" hidden:"" help:"The target, as route starts it."`

	WSProxy   wsProxyCmd   `cmd:"" name:"ws-proxy" hidden:"" help:"The bare proxy, as ws starts it."`
	WSBackend wsBackendCmd `cmd:"" name:"ws-backend" hidden:"" help:"The echo backend, as ws starts it."`
}

func program() commandline.Program {
	return commandline.Program{Name: "aquifer-bench", Description: "Measures an Aquifer node from outside.", Commands: new(commands)}
}

func main() { os.Exit(program().Main()) }
