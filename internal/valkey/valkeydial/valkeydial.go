// Package valkeydial lets a simulation carry the connections to Valkey, which do not use node.Deps.Dial.
package valkeydial

import (
	"context"
	"crypto/tls"
	"net"
)

// Simulated opens the process's plaintext connections to Valkey, unless it is nil. Only a test sets it, before it starts any node.
var Simulated func(ctx context.Context, address string, dialer *net.Dialer, _ *tls.Config) (net.Conn, error)
