package demo

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// The states of a process.
const (
	killed int32 = iota
	starting
	running
)

// A process is a node of the fleet. Only the demo's main goroutine may start and kill it.
type process struct {
	spec            nodeSpec
	command         []string
	address, gossip string

	state atomic.Int32
	stop  func() // kills the process and waits for it; nil before the first start
}

// start starts the node. The node is running once it is ready. If it exits by itself, start calls fail with its output.
func (p *process) start(ctx context.Context, fail func(error)) error {
	if err := os.MkdirAll(p.spec.Dir, 0o700); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	cmd := exec.CommandContext(ctx, p.command[0], p.command[1:]...)
	var output bytes.Buffer
	cmd.Stderr = &output
	stdin, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		cancel()
		return fmt.Errorf("node %s did not start: %w", p.spec.ID, err)
	}
	p.state.Store(starting)
	exited := make(chan struct{})
	p.stop = func() {
		cancel()
		<-exited
	}
	go func() {
		defer close(exited)
		_ = json.NewEncoder(stdin).Encode(p.spec) // fails only if the process has exited, which Wait reports
		go p.awaitReady(ctx)
		err := cmd.Wait()
		p.state.Store(killed)
		if ctx.Err() == nil {
			fail(errors.Join(fmt.Errorf("node %s has exited: %s", p.spec.ID, bytes.TrimSpace(output.Bytes())), err))
		}
	}()
	return nil
}

// awaitReady is the health check of a load balancer.
func (p *process) awaitReady(ctx context.Context) {
	transport := &http.Transport{DisableKeepAlives: true}
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+p.address+"/ready", http.NoBody)
	for err == nil && ctxtime.Sleep(ctx, 100*time.Millisecond) {
		resp, err := transport.RoundTrip(req)
		if err != nil {
			continue
		}
		_ = resp.Body.Close() // the status says all
		if resp.StatusCode == http.StatusOK {
			p.state.CompareAndSwap(starting, running)
			return
		}
	}
}

// kill ends the node with SIGKILL, as a crash would. Its store stays on disk.
func (p *process) kill() {
	if p.stop != nil {
		p.stop()
	}
}

// freeAddresses returns different loopback addresses that were free a moment ago. The nodes need each other's before they start.
func freeAddresses(ctx context.Context, count int) (addresses []string, _ error) {
	for range count {
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:0")
		if err != nil {
			return nil, err
		}
		defer l.Close() //nolint:revive // an open listener keeps its port from being chosen again
		addresses = append(addresses, l.Addr().String())
	}
	return addresses, nil
}
