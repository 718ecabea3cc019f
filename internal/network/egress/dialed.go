package egress

import "net"

// connEnds are the addresses of a connection.
type connEnds struct{ local, remote string }

// Dialed reports whether the client has an open connection with the given local and remote addresses. A server in the same process
// can thus recognize the client's requests, whatever their headers.
func (c *Client) Dialed(local, remote string) bool {
	c.dialer.mu.Lock()
	defer c.dialer.mu.Unlock()
	return c.dialer.byEnds[connEnds{local, remote}] != nil
}

// NetConn returns the underlying connection, so that a caller of Dial can set socket options.
func (c *conn) NetConn() net.Conn { return c.Conn }
