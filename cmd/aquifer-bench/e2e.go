package main

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/aquifer-fleet/aquifer/cmd/internal/commandline"
)

// e2eCmd measures a node from submission to webhook. Its baseline, the relay, makes the same HTTP requests without storage or pacing.
type e2eCmd struct {
	nodeOptions
	peerOptions
	cpuLimit
	workload
	Durability durability `help:"Durability mode of the node: default or flush." enum:"default,flush" default:"default"`
	Rounds     int        `help:"Rounds; in each one every contender runs once." default:"5"`
	Only       string     `help:"Run only the relay or only the node." enum:",relay,node" default:""`
	Forwarded  bool       `help:"Also run a two-node cluster whose entry node forwards every job."`
	Replicated bool       `help:"Also run a node that replicates to a local Valkey, whose CPU time is not counted."`
	OrderKeys  uint       `help:"Also run each kind of node with its jobs spread over this many order keys."`
	TLS        bool       `name:"tls" help:"Serve the target and the receiver over HTTPS."`
	HTTP2      bool       `name:"http2" help:"Serve the target and the receiver over HTTPS with HTTP/2, and fail if a request does not use it."`
	JSON       bool       `name:"json" help:"Print JSON instead of tables."`
}

// Help returns the command's detailed help.
func (e2eCmd) Help() string {
	return `Starts a target and a webhook receiver in one process and the dispatcher under test in another, and
submits jobs to it. A job is done when its webhook has arrived. Rounds alternate between the node, on a
new database each time, and the relay: the same three HTTP hops without any storage or pacing.
The report gives the ratio of each contender's throughput to each other's.

The exit code is 1 if a job was lost, altered or duplicated. Speed does not affect the exit code.`
}

// Validate checks the flags.
func (c *e2eCmd) Validate() error {
	if c.Rounds < 1 {
		return errors.New("--rounds must be at least 1")
	}
	return c.workload.Validate()
}

// report is the result of a comparison.
type report struct {
	Machine    machine    `json:"machine"`
	Durability durability `json:"durability,omitempty"`
	TLS        bool       `json:"tls,omitempty"`
	HTTP2      bool       `json:"http2,omitempty"`
	Workload   workload   `json:"workload"`
	Summaries  []summary  `json:"summaries"`
	Rounds     []result   `json:"rounds"`
}

// Run measures and reports.
func (c *e2eCmd) Run(ctx context.Context, s commandline.Streams) error {
	return c.withRig(func(r rig) error { return c.compare(ctx, r.Dir, s) })
}

// compare keeps the certificate of the sinks in dir.
func (c *e2eCmd) compare(ctx context.Context, dir string, s commandline.Streams) (err error) {
	env := c.env()
	if c.TLS || c.HTTP2 {
		if c.workload, err = c.overTLS(dir, c.HTTP2); err != nil {
			return err
		}
		env[trustedCertificates] = c.certificate
	}
	candidates, err := c.candidates(env)
	if err != nil {
		return err
	}
	rep := report{Machine: thisMachine(), Durability: c.Durability, TLS: c.certificate != "", HTTP2: c.HTTP2, Workload: c.workload}
	rep.Rounds, err = c.runRounds(ctx, candidates, c.workload, c.Rounds, s.Err)
	if err != nil {
		return err
	}
	rep.Summaries = summarize(rep.Rounds)
	if err := c.write(s.Out, rep); err != nil {
		return err
	}
	return verdicts(rep.Summaries)
}

func (c *e2eCmd) candidates(env map[string]string) ([]candidate, error) {
	var list []candidate
	setup := nodeSetup{durability: c.Durability, env: env}
	if c.Only != relayName {
		list = append(list, nodeCandidate(nodeName, setup))
	}
	if c.Replicated {
		list = append(list, replicatedCandidate(setup))
	}
	if c.Forwarded {
		list = append(list, forwardedCandidate(setup))
	}
	if c.OrderKeys > 0 {
		for _, who := range list {
			list = append(list, candidate{name: who.name + "-ordered", start: who.start, orderKeys: int(c.OrderKeys)})
		}
	}
	if c.Only != nodeName {
		list = append(list, relayCandidate(env))
	}
	return c.withPeers(list, env)
}

func (c *e2eCmd) write(w io.Writer, rep report) error {
	if c.JSON {
		return writeIndented(w, rep)
	}
	fmt.Fprintf(w, "%s\ndurability %s, %s, %d rounds\n", rep.Machine, rep.Durability, rep.Workload, c.Rounds)
	return writeSummaries(w, rep.Summaries)
}
