// Package activation listens on the sockets that a process inherits from systemd, as described in sd_listen_fds(3). The supervisor
// keeps them open during a restart, so connections wait for the next process instead of being refused.
package activation

import (
	"context"
	"fmt"
	"net"
	"os"
	"strconv"
	"sync/atomic"
)

// firstDescriptor follows the standard streams.
const firstDescriptor = 3

// Sockets are the inherited sockets of a process. They are safe for concurrent use.
type Sockets []*socket

type socket struct {
	file *os.File // stays open, so that a reload can close a port and open it again
	addr *net.TCPAddr
	used atomic.Bool
}

// Inherit returns the sockets that the environment announces for this process.
func Inherit(env func(name string) string) (Sockets, error) {
	if env("LISTEN_PID") != strconv.Itoa(os.Getpid()) {
		return nil, nil
	}
	count, err := strconv.ParseUint(env("LISTEN_FDS"), 10, 16)
	if err != nil {
		return nil, fmt.Errorf("LISTEN_FDS must be a number of sockets, got %q", env("LISTEN_FDS"))
	}
	sockets := make(Sockets, count)
	for i := range sockets {
		fd := firstDescriptor + i
		if sockets[i], err = newSocket(os.NewFile(uintptr(fd), "socket")); err != nil {
			return nil, fmt.Errorf("LISTEN_FDS: descriptor %d must be a TCP socket: %w", fd, err)
		}
	}
	return sockets, nil
}

func newSocket(file *os.File) (*socket, error) {
	l, err := net.FileListener(file)
	if err != nil {
		return nil, err
	}
	defer l.Close()
	addr, ok := l.Addr().(*net.TCPAddr)
	if !ok {
		return nil, fmt.Errorf("its address is %s", l.Addr())
	}
	return &socket{file: file, addr: addr}, nil
}

// Listen listens on the first socket that address covers, or else on a new one. It never uses a socket that is open to more networks
// than address is.
func (all Sockets) Listen(ctx context.Context, network, address string) (net.Listener, error) {
	want, err := net.ResolveTCPAddr(network, address)
	if err != nil {
		return nil, err
	}
	anyIP := want.IP == nil || want.IP.IsUnspecified()
	for _, s := range all {
		switch {
		case s.addr.Port != want.Port:
		case anyIP || s.addr.IP.Equal(want.IP):
			s.used.Store(true)
			return net.FileListener(s.file)
		case s.addr.IP.IsUnspecified():
			return nil, fmt.Errorf("the inherited socket %s is open to all networks; set ListenStream=%s", s.addr, want)
		}
	}
	return new(net.ListenConfig).Listen(ctx, network, address)
}

// Unused returns the addresses of the sockets that Listen has never chosen.
func (all Sockets) Unused() (addresses []string) {
	for _, s := range all {
		if !s.used.Load() {
			addresses = append(addresses, s.addr.String())
		}
	}
	return addresses
}
