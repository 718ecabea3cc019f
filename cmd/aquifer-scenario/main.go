// Command aquifer-scenario injects faults into clusters of real nodes and checks the outcome of every job. See README.md.
//
// It starts the nodes, Valkey, a target and a webhook receiver, with a fault-injecting proxy in every connection between them. It
// submits jobs at a steady rate and retries each until it is acknowledged. It listens only on loopback, stops every process that it
// starts, and removes its files.
//
// The pools command instead compares a pool of backends with round robin.
package main

import (
	"os"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

// commands is the command line.
type commands struct {
	Chaos        chaosCmd        `cmd:"" help:"Inject faults into a cluster under load, and check the outcome of every job."`
	Replication  replicationCmd  `cmd:"" help:"Inject seeded faults into a cluster with replication; no replicated job may be lost."`
	Maintenance  maintenanceCmd  `cmd:"" help:"Deploy nodes and maintain Valkey; no replicated job may be lost, and none may run twice."`
	SickNode     sickNodeCmd     `cmd:"" help:"Give one node of a cluster a fault; the clients of its peers must hardly notice."`
	DiskLoss     diskLossCmd     `cmd:"" help:"Delete the disk of one node with a backlog, and measure how its jobs return from Valkey."`
	Batches      batchesCmd      `cmd:"" help:"Run batches through kills, restarts, a lost disk and a restore; every line must have one result."`
	Regions      regionsCmd      `cmd:"" help:"Fail over between three regions under load, and count the executions of one key."`
	Fly          flyCmd          `cmd:"" help:"Deploy three regions from fly.toml and deploy.sh, and check that they act as one fleet."`
	RegionLoss   regionLossCmd   `cmd:"" help:"Kill, cut off or drain one of three regions under load; its jobs must finish in the others."`
	Backlog      backlogCmd      `cmd:"" help:"Restart, drain and lose nodes that hold a large backlog, and measure the time, CPU time and memory."`
	RouteRegions routeRegionsCmd `cmd:"" help:"Stream with OpenAI's SDK through a route that has other regions among its backends."`
	RouteCluster routeClusterCmd `cmd:"" help:"Compare a route on three nodes with one, and restart, kill and upgrade nodes under its calls."`
	Pools        poolsCmd        `cmd:"" default:"withargs" help:"Send jobs to simulated workers, through a pool or by round robin. This is the default command."`
}

func program() commandline.Program {
	return commandline.Program{Name: "aquifer-scenario", Description: "Runs fleets of real nodes through faults.", Commands: new(commands)}
}

func main() { os.Exit(program().Main()) }
