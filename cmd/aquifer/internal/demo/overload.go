// Package demo has the three demos of the command "aquifer demo". They run real nodes on loopback, with simulated backends and clients.
package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/loopback"
	"github.com/aquifer-fleet/aquifer/cmd/internal/overload"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node"
)

// demoLoad is the heavy user's load, as a multiple of the service's capacity.
const demoLoad = 3

// Overload overloads two equal services, one directly and one through a node, and shows what their users get. It keeps its files in dir.
func Overload(ctx context.Context, dir string, stdout io.Writer) (err error) {
	exposed, err := loopback.Serve(ctx, node.Deps{}, new(overload.Service))
	if err != nil {
		return err
	}
	defer exposed.Close()
	protected, err := loopback.Serve(ctx, node.Deps{}, new(overload.Service))
	if err != nil {
		return err
	}
	defer protected.Close()
	// This is the route of "aquifer proxy" without flags.
	n, err := startNode(ctx, dir, fmt.Sprintf("routes: {service: {urls: [%q], listen: %q}}", "http://"+protected.Addr, loopback.FreePort))
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, n.Stop()) }()
	transport := &http.Transport{}
	defer transport.CloseIdleConnections()
	return compare(ctx, stdout, transport, exposed.Addr, n.RouteAddr("service").String())
}

// compare sends the same requests to two addresses, and shows the figures of both until the run ends.
func compare(ctx context.Context, stdout io.Writer, transport http.RoundTripper, directAddr, nodeAddr string) error {
	direct := &overload.Users{URL: "http://" + directAddr, Transport: transport, Load: demoLoad}
	viaNode := &overload.Users{URL: "http://" + nodeAddr, Transport: transport, Load: demoLoad}
	var running sync.WaitGroup
	defer running.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	running.Go(func() { direct.Run(ctx) })
	running.Go(func() { viaNode.Run(ctx) })

	fmt.Fprintf(stdout, overloadIntro, overload.Workers, demoLoad, overload.Patience.Seconds(), overload.Duration.Seconds())
	screen, began := newScreen(stdout), time.Now()
	last := func(period time.Duration) overloadView {
		elapsed := time.Since(began)
		period = min(period, elapsed)
		return overloadView{elapsed: elapsed, period: period, direct: direct.Figures(period), viaNode: viaNode.Figures(period)}
	}
	for time.Since(began) < overload.Duration {
		if !ctxtime.Sleep(ctx, screen.period()) {
			return context.Cause(ctx)
		}
		if err := screen.show(last(overload.Patience)); err != nil {
			return err
		}
	}
	if err := screen.showWhole(last(overload.Window)); err != nil {
		return err
	}
	_, err := io.WriteString(stdout, overloadOutro)
	return err
}
