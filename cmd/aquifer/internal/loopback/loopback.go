// Package loopback runs temporary servers and nodes in this process, on free loopback ports. The demo, the pilot and the proxy use it.
package loopback

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
)

// FreePort is the address of any free loopback port.
const FreePort = "127.0.0.1:0"

// Serve serves h until the server is closed, and stores the address in the server's Addr. It listens with deps.Listen, if that is set.
func Serve(ctx context.Context, deps node.Deps, h http.Handler) (*http.Server, error) {
	if deps.Listen == nil {
		deps.Listen = new(net.ListenConfig).Listen
	}
	l, err := deps.Listen(ctx, "tcp", FreePort)
	if err != nil {
		return nil, err
	}
	s := &http.Server{
		Addr: l.Addr().String(), Handler: h, ReadHeaderTimeout: time.Minute,
		ErrorLog: slog.NewLogLogger(slog.DiscardHandler, slog.LevelError),
	}
	go func() { _ = s.Serve(l) }() // returns after Close; an earlier failure shows up as failed requests
	return s, nil
}

// NodeOptions configure a node as an operator would. The node ignores the user's environment.
type NodeOptions struct {
	ID      string
	Dir     string // for the store and the YAML file
	YAML    string
	Environ []string
	Deps    node.Deps
}

// A Node is a running node.
type Node struct {
	*node.Node
	URL  string
	Done <-chan struct{} // closed when the node has stopped

	cancel context.CancelFunc
	err    error // the result of Run; set before Done is closed
}

// StartNode starts a node and waits until it serves.
func StartNode(ctx context.Context, o NodeOptions) (*Node, error) {
	file := filepath.Join(o.Dir, "aquifer.yaml")
	if err := os.WriteFile(file, []byte(o.YAML), 0o600); err != nil {
		return nil, err
	}
	environ := []string{"AQUIFER_LISTEN=" + FreePort, "AQUIFER_SHUTDOWN_QUIESCE_MS=0", "CONFIG_PATH=" + file, "DB_PATH=" + filepath.Join(o.Dir, "store")}
	cfg, _, err := node.FromEnv(append(environ, o.Environ...), o.ID)
	if err != nil {
		return nil, err
	}
	inner, err := node.New(cfg, o.Deps)
	if err != nil {
		return nil, err
	}
	running, cancel := context.WithCancel(ctx)
	done := make(chan struct{})
	n := &Node{Node: inner, Done: done, cancel: cancel}
	go func() {
		defer close(done)
		n.err = inner.Run(running)
	}()
	select {
	case <-inner.Ready():
		n.URL = "http://" + inner.Addr().String()
		return n, nil
	case <-done:
		return nil, errors.Join(errors.New("the node exited"), n.Stop(), context.Cause(ctx))
	}
}

// Stop shuts the node down and waits for it.
func (n *Node) Stop() error {
	n.cancel()
	<-n.Done
	return n.err
}
