package main

import (
	"net"
	"sync"
	"sync/atomic"
)

// callers identifies the node that opened a connection. Scanning the nodes' open sockets costs far more than opening a connection, and
// hundreds arrive at once when a partition heals. So each scan is cached and serves all connections that existed at that time.
type callers struct {
	processes func() map[endpoint]int // process IDs of the running nodes
	scans     atomic.Int64            // the number of scans that have begun

	// mu guards open, which maps socket inodes to nodes as of the last scan.
	mu   sync.Mutex
	open map[uint32]endpoint
}

// of returns the node that opened a connection. It returns false if the socket is already closed or belongs to no node.
func (c *callers) of(accepted net.Conn) (endpoint, bool) {
	inode, err := callerInode(accepted)
	if err != nil {
		return "", false
	}
	return c.owner(inode, c.scans.Load())
}

// owner returns the node that holds a socket which was open after the given number of scans had begun.
func (c *callers) owner(inode uint32, scans int64) (endpoint, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	// A socket that a later scan missed has been closed. Scanning again for each would delay the other connections until they time out
	// too, and the proxies would never catch up.
	if _, there := c.open[inode]; !there && c.scans.Load() == scans {
		c.scan()
	}
	p, there := c.open[inode]
	return p, there
}

// scan rebuilds the map of socket owners. The caller must hold mu.
func (c *callers) scan() {
	c.scans.Add(1)
	c.open = make(map[uint32]endpoint)
	for id, pid := range c.processes() {
		for _, inode := range sockets(pid) {
			c.open[inode] = id
		}
	}
}
