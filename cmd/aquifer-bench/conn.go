package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"time"
)

// dialTimeout limits a connection attempt on the loopback interface.
const dialTimeout = 5 * time.Second

// conn is a lazily opened connection to the dispatcher. It is not safe for concurrent use. It never retries a request, because only
// the caller knows whether that is safe.
type conn struct {
	addr string
	nc   net.Conn
	in   *bufio.Reader
	stop func() bool
	got  message
}

// exchange sends a request and reads the response, which is valid until the next call. The connection is closed when ctx ends. After
// an error, the next call reconnects.
func (c *conn) exchange(ctx context.Context, request []byte) (*message, error) {
	if c.nc == nil {
		if err := c.open(ctx); err != nil {
			return nil, err
		}
	}
	_, err := c.nc.Write(request)
	if err == nil {
		err = c.got.read(c.in)
	}
	if err != nil || c.got.last {
		c.close()
	}
	return &c.got, err
}

// openStream sends a request, and returns the body of a response with status 200. The caller must read it to its
// end, or close the connection.
func (c *conn) openStream(ctx context.Context, request []byte) (io.Reader, error) {
	if c.nc == nil {
		if err := c.open(ctx); err != nil {
			return nil, err
		}
	}
	if _, err := c.nc.Write(request); err != nil {
		return nil, err
	}
	resp, err := http.ReadResponse(c.in, nil) //nolint:bodyclose // Close would read the rest
	if err != nil {
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		body, _ := io.ReadAll(resp.Body) // the status is the error
		return nil, fmt.Errorf("got %s: %.400s", resp.Status, body)
	}
	return resp.Body, nil
}

func (c *conn) open(ctx context.Context) error {
	d := net.Dialer{Timeout: dialTimeout}
	nc, err := d.DialContext(ctx, "tcp", c.addr)
	if err != nil {
		return err
	}
	c.nc, c.in = nc, bufio.NewReader(nc)
	c.stop = context.AfterFunc(ctx, func() { nc.Close() })
	return nil
}

func (c *conn) close() {
	if c.nc == nil {
		return
	}
	c.stop()
	c.nc.Close()
	c.nc = nil
}
