// Package harness starts and probes the processes that both aquifer-bench and aquifer-scenario need.
package harness

import (
	"context"
	"errors"
	"maps"
	"net"
	"os/exec"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/cmd/child"
)

// ErrNoValkey means that neither valkey-server nor redis-server is installed.
var ErrNoValkey = errors.New("no valkey-server: make deps installs it")

// StartValkey starts a server without persistence at addr, with further arguments. It does not wait until the server listens.
func StartValkey(dir, addr string, args ...string) (*child.Process, error) {
	host, number, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	for _, name := range []string{"valkey-server", "redis-server"} {
		if path, err := exec.LookPath(name); err == nil {
			return child.Start(child.Program{Name: "valkey", Path: path, Dir: dir, Args: append([]string{
				"--bind", host, "--port", number, "--dir", dir, "--save", "", "--loglevel", "warning",
				"--repl-diskless-sync-delay", "0",
			}, args...)})
		}
	}
	return nil, ErrNoValkey
}

// Listens reports whether addr accepts connections.
func Listens(ctx context.Context, addr string) bool {
	d := net.Dialer{Timeout: time.Second}
	c, err := d.DialContext(ctx, "tcp", addr)
	return err == nil && c.Close() == nil
}

// Environ converts variables to sorted NAME=value entries.
func Environ(env map[string]string) (list []string) {
	for _, name := range slices.Sorted(maps.Keys(env)) {
		list = append(list, name+"="+env[name])
	}
	return list
}
