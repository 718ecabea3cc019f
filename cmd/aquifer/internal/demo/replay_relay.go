package demo

import (
	"context"
	"io"
	"net"
	"sync"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/loopback"
)

// A relay forwards TCP connections to one address, like a network that can fail.
type relay struct {
	listener net.Listener

	mu      sync.Mutex
	clients map[net.Conn]bool
	cuts    int // in progress
}

func startRelay(ctx context.Context, target string) (*relay, error) {
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", loopback.FreePort)
	if err != nil {
		return nil, err
	}
	r := &relay{listener: l, clients: map[net.Conn]bool{}}
	go func() {
		for {
			client, err := l.Accept()
			if err != nil {
				return
			}
			go r.forward(ctx, client, target)
		}
	}()
	return r, nil
}

func (r *relay) forward(ctx context.Context, client net.Conn, target string) {
	defer client.Close()
	r.mu.Lock()
	r.clients[client] = true
	down := r.cuts > 0
	r.mu.Unlock()
	defer func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		delete(r.clients, client)
	}()
	if down {
		return
	}
	server, err := new(net.Dialer).DialContext(ctx, "tcp", target)
	if err != nil {
		return
	}
	go func() {
		defer server.Close()
		_, _ = io.Copy(server, client) // any end closes both connections
	}()
	_, _ = io.Copy(client, server)
}

// cut drops the open connections, and each new one until restore is called.
func (r *relay) cut() (restore func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cuts++
	for client := range r.clients {
		_ = client.Close()
	}
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.cuts--
	}
}

func (r *relay) close() {
	_ = r.listener.Close()
	r.cut()
}
