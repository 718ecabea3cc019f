package mcp

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/aquifer-fleet/aquifer/node/adapter"
)

// closeGrace is how long the calls in progress may take to respond after the input has ended.
const closeGrace = 2 * time.Second

// Stdio returns an adapter that serves one MCP client, with one JSON-RPC message on each line of in and out. Nothing else
// may write to out. Run returns when in ends, which shuts the node down. If Run returns earlier, a read of in may still be
// blocked; close in to release the read.
//
// The adapter needs only Host.Client, so a program can attach the adapter to the client of a remote node.
func Stdio(in io.Reader, out io.Writer) adapter.Adapter { return &stdioAdapter{in: in, out: out} }

type stdioAdapter struct {
	in     io.Reader
	out    io.Writer
	server *server
	memory adapter.Memory
}

// Name implements adapter.Adapter.
func (*stdioAdapter) Name() string { return "mcp-stdio" }

// Attach implements adapter.Adapter.
func (a *stdioAdapter) Attach(host adapter.Host) ([]adapter.Route, error) {
	a.server, a.memory = newServer(host.Client, enqueueSchema("user_id")), host.Memory
	return nil, nil
}

// Run implements adapter.Adapter.
func (a *stdioAdapter) Run(ctx context.Context) error {
	conn := newLineConn(a.out, a.memory)
	session, err := a.server.sdk.Connect(context.WithoutCancel(ctx), conn, nil)
	if err != nil {
		return err
	}
	read := make(chan error, 1)
	go func() { read <- conn.readFrom(a.in) }()
	select {
	case err = <-read:
	case <-conn.closed: // the SDK closes the connection after a failed write
	case <-ctx.Done():
	}
	a.server.endWaits()
	conn.awaitResponses(closeGrace)
	_ = conn.Close()
	return errors.Join(err, session.Wait())
}
