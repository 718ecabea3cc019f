package main

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"sync"

	"github.com/aquifer-fleet/aquifer/cmd/internal/overload"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// overloadClients is HAProxy's limit on open requests.
const overloadClients = 2000

// haproxyLimited drops a queued request whose client has left.
const haproxyLimited = "\toption abortonclose\n"

// haproxyTuned is for an operator who knows the clients' timeout, and which header tells them apart.
const haproxyTuned = haproxyLimited + `	timeout queue 4s
	stick-table type string size 1k expire 1m store conn_cur
	http-request track-sc0 req.hdr(authorization)
	http-request set-priority-class sc0_conn_cur
`

// An overloadContender stands between the users and the service.
type overloadContender struct {
	name string
	pen  pen
	// start takes the service's address, and returns the one for its users.
	start func(ctx context.Context, r rig, service string) (string, error)
}

var overloadContenders = []overloadContender{
	{"Directly", pen{"#aaaaaa", 5, solid}, func(_ context.Context, _ rig, service string) (string, error) { return service, nil }},
	{"HAProxy, maxconn", pen{"#c43c00", 3, dashed}, haproxyWith(haproxyLimited)},
	{"HAProxy, tuned to this load", pen{"#e69f00", 3, dashed}, haproxyWith(haproxyTuned)},
	{"Aquifer, no settings", pen{"#0072b2", 3, solid}, startProxyCommand},
}

func haproxyWith(rules string) func(context.Context, rig, string) (string, error) {
	return func(ctx context.Context, r rig, service string) (string, error) {
		d, err := r.startHAProxyWith(ctx, fmt.Sprintf("%s\tserver service %s maxconn %d\n", rules, service, overload.Workers), overloadClients)
		if err != nil {
			return "", err
		}
		return d.Addr, nil
	}
}

func startProxyCommand(ctx context.Context, r rig, service string) (string, error) {
	d, err := r.startProgram(ctx, nodeName, r.options.Node, map[string]string{"TMPDIR": r.Dir}, "proxy", service)
	if err != nil {
		return "", err
	}
	return d.Addr, nil
}

// serve starts a new service that runs until ctx ends, and the contender in front of it. It returns the users' address.
func (c overloadContender) serve(ctx context.Context, r rig) (string, error) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	go func() { _ = harness.Serve(ctx, ln, new(overload.Service)) }() // a failure shows up as failed requests
	return c.start(ctx, r, ln.Addr().String())
}

type overloadCase struct {
	contender string
	load      float64
}

type overloadRound map[overloadCase]overload.Figures

// measure runs one round. At each load, all contenders get the same requests.
func (c *overloadCmd) measure(ctx context.Context, seed uint64) (overloadRound, error) {
	round := make(overloadRound)
	return round, nodeOptions{Node: c.Node}.withRig(func(r rig) error {
		transport := &http.Transport{}
		defer transport.CloseIdleConnections()
		var running sync.WaitGroup
		defer running.Wait()
		ctx, cancel := context.WithCancel(ctx)
		defer cancel()

		cases := make(map[overloadCase]*overload.Users)
		for _, contender := range overloadContenders {
			for _, load := range c.Loads {
				addr, err := contender.serve(ctx, r)
				if err != nil {
					return fmt.Errorf("%s: %w", contender.name, err)
				}
				cases[overloadCase{contender.name, load}] = &overload.Users{URL: "http://" + addr, Transport: transport, Load: load, Seed: seed}
			}
		}
		for _, users := range cases {
			running.Go(func() { users.Run(ctx) })
		}
		ctxtime.Sleep(ctx, overload.Duration)
		for key, users := range cases {
			round[key] = users.Figures(overload.Window)
		}
		return ctx.Err()
	})
}
