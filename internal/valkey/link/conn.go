package link

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"time"
)

// conn is a connection that closes itself when a command gets no reply. The client would find that out only with its next PING.
type conn struct {
	net.Conn
	link *Link
	host string
	// misses counts the lookups in a row that have lacked the connection's address. followNames owns it.
	misses int

	mu      sync.Mutex  // guards the fields below
	silence *time.Timer // runs from a write until the next read
	waiting bool
}

// dial opens a connection for the client.
func (l *Link) dial(ctx context.Context, address string, dialer *net.Dialer, config *tls.Config) (net.Conn, error) {
	opened, err := l.open(ctx, address, dialer, config)
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: opened, link: l, host: hostOf(address)}
	c.silence = time.AfterFunc(l.limit, func() { _ = c.Close() })
	c.silence.Stop()
	l.follow(c)
	return c, nil
}

func dialPlain(ctx context.Context, address string, dialer *net.Dialer, _ *tls.Config) (net.Conn, error) {
	return dialer.DialContext(ctx, "tcp", address)
}

func (c *conn) Write(p []byte) (int, error) {
	c.setWaiting(true)
	return c.Conn.Write(p)
}

func (c *conn) Read(p []byte) (int, error) {
	defer c.setWaiting(false)
	return c.Conn.Read(p)
}

func (c *conn) Close() error {
	c.link.names.conns.Delete(c)
	return c.Conn.Close()
}

func (c *conn) setWaiting(waiting bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !waiting {
		c.silence.Stop()
	} else if !c.waiting {
		c.silence.Reset(c.link.limit + time.Second) // the call itself times out first
	}
	c.waiting = waiting
}
