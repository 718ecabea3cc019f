package main

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
)

// peerOptions name other programs that do a node's work, such as e2e/jetstream.
type peerOptions struct {
	Peer map[string]string `help:"Also run this program, as NAME=PATH. It gets --listen=HOST:PORT, and must serve POST /jobs and GET /ready." mapsep:"none"`
}

// withPeers appends the peers to list. Each starts in an empty directory, and must exit with 0 after SIGTERM.
func (o peerOptions) withPeers(list []candidate, env map[string]string) ([]candidate, error) {
	for _, name := range slices.Sorted(maps.Keys(o.Peer)) {
		if name == "" || slices.ContainsFunc(list, func(c candidate) bool { return c.name == name }) {
			return nil, fmt.Errorf("--peer needs a name that no other contender has, got %q", name)
		}
		path, err := filepath.Abs(o.Peer[name])
		if err == nil {
			_, err = os.Stat(path)
		}
		if err != nil {
			return nil, fmt.Errorf("--peer %s: %w", name, err)
		}
		list = append(list, candidate{name: name, start: func(ctx context.Context, r rig) (*dispatcher, error) {
			return r.startProgram(ctx, name, path, env)
		}})
	}
	return list, nil
}
