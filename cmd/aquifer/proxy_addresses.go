package main

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/cmd/aquifer/internal/loopback"
	"github.com/aquifer-fleet/aquifer/internal/display"
)

// serverURL is a server of aquifer proxy. The node checks it further.
type serverURL struct{ url *url.URL }

// UnmarshalText also accepts host:port, :port and a bare port.
func (s *serverURL) UnmarshalText(text []byte) (err error) {
	address := string(text)
	if port := strings.TrimPrefix(address, ":"); isPort(port) {
		address = "localhost:" + port
	}
	if !strings.Contains(address, ":/") && !strings.HasPrefix(address, "unix:") {
		address = "http://" + address
	}
	if s.url, err = url.Parse(address); err != nil {
		return fmt.Errorf("must be a URL such as http://localhost:3000, got %q", display.URL(string(text)))
	}
	return nil
}

func (s serverURL) port() string {
	if strings.HasSuffix(s.url.Scheme, "https") {
		return cmp.Or(s.url.Port(), "443")
	}
	return cmp.Or(s.url.Port(), "80")
}

func isPort(text string) bool {
	_, err := strconv.ParseUint(text, 10, 16)
	return err == nil
}

// listenFlag is an address of the form host:port.
type listenFlag string

// UnmarshalText takes a bare port for one of localhost.
func (f *listenFlag) UnmarshalText(text []byte) error {
	*f = listenFlag(text)
	if isPort(string(text)) {
		*f = "localhost:" + *f
	}
	if _, port := f.split(); !isPort(port) {
		return fmt.Errorf("must be a port or an address such as localhost:8088, got %q", text)
	}
	return nil
}

func (f listenFlag) split() (host, port string) {
	host, port, _ = net.SplitHostPort(string(f))
	return host, port
}

// url returns the URL at which this machine reaches the listener.
func (f listenFlag) url(boundPort int) string {
	host, _ := f.split()
	return "http://" + net.JoinHostPort(cmp.Or(host, "localhost"), strconv.Itoa(boundPort))
}

// receives reports whether a listener at this address would get the connections to a server. Unlike the node's own check,
// it resolves names.
func (f listenFlag) receives(ctx context.Context, server serverURL) bool {
	own, err := net.ResolveTCPAddr("tcp", string(f))
	if err != nil || strconv.Itoa(own.Port) != server.port() {
		return false
	}
	ips, _ := net.DefaultResolver.LookupIP(ctx, "ip", server.url.Hostname()) // the probe reports an unknown name
	return slices.ContainsFunc(ips, func(ip net.IP) bool {
		if ip.IsUnspecified() {
			ip = net.IPv4(127, 0, 0, 1)
		}
		if own.IP == nil || own.IP.IsUnspecified() {
			return isLocalIP(ip)
		}
		return own.IP.Equal(ip)
	})
}

func isLocalIP(ip net.IP) bool {
	addresses, _ := net.InterfaceAddrs()
	return ip.IsLoopback() || slices.ContainsFunc(addresses, func(a net.Addr) bool {
		network, ok := a.(*net.IPNet)
		return ok && network.IP.Equal(ip)
	})
}

// apiAddress returns the address for the node's API. It leaves the preferred port to the proxy, to a server that may not have
// started yet, and to any program that has it.
func (c *proxyCommand) apiAddress(ctx context.Context, preferred string) string {
	address := listenFlag("127.0.0.1:" + preferred)
	_, proxyPort := c.Listen.split()
	reserved := preferred == proxyPort || slices.ContainsFunc(c.Servers, func(s serverURL) bool { return address.receives(ctx, s) })
	if reserved {
		return loopback.FreePort
	}
	// Listening is no test, because it can succeed beside a program that listens on ::1 or, on macOS, on all addresses.
	if conn, err := net.DialTimeout("tcp", "localhost:"+preferred, probeTimeout); err == nil {
		_ = conn.Close()
		return loopback.FreePort
	}
	return string(address)
}

// listen opens the proxy's port or the API's.
func (c *proxyCommand) listen(_ context.Context, network, address string) (net.Listener, error) {
	l, err := net.Listen(network, address)
	switch {
	case err == nil:
		return l, nil
	case address == string(c.Listen):
		return nil, fail(exitFailed, "%w; choose another address with --listen", err)
	default: // another proxy has started at the same time
		return net.Listen(network, loopback.FreePort)
	}
}
