package sessions_test

import (
	"io"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"testing"
	"time"
)

// balancer is a TCP proxy that picks a node for each connection.
type balancer struct {
	pick func() *server
	// lifetime, unless it is 0, is the longest random time after which a connection is cut.
	lifetime time.Duration
	cuts     atomic.Int64
}

// start serves until the test ends, and returns the URL for clients.
func (b *balancer) start(t *testing.T) string {
	return serveTCP(t, func(client net.Conn) { b.relay(t, client) })
}

// serveTCP accepts connections until the test ends, and returns its address as a ws URL.
func serveTCP(t *testing.T, serve func(net.Conn)) string {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	check(t, err)
	t.Cleanup(func() { _ = listener.Close() })
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go serve(client)
		}
	}()
	return "ws://" + listener.Addr().String()
}

func (b *balancer) relay(t *testing.T, client net.Conn) {
	defer client.Close()
	node, err := new(net.Dialer).DialContext(t.Context(), "tcp", b.pick().addr)
	if err != nil {
		return
	}
	defer node.Close()
	ended := make(chan struct{}, 2)
	for from, to := range map[net.Conn]net.Conn{client: node, node: client} {
		go func() {
			_, _ = io.Copy(to, from)
			ended <- struct{}{}
		}()
	}
	var cut <-chan time.Time
	if b.lifetime > 0 {
		cut = time.After(rand.N(b.lifetime))
	}
	select {
	case <-ended:
	case <-cut:
		// After every third cut the node's side stays open for a while, as when a phone changes networks.
		if _ = client.Close(); b.cuts.Add(1)%3 == 0 {
			<-time.After(b.lifetime)
		}
	}
}
