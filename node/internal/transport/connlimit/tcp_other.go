//go:build !linux

package connlimit

import "net"

func tcpStateOf(net.Conn) tcpState { return tcpState{} }
