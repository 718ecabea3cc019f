package gossip

import (
	"cmp"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strconv"
	"strings"

	"github.com/hashicorp/memberlist"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/display"
)

// DefaultPort is the default UDP and TCP port for gossip.
const DefaultPort = 7946

// Config identifies a node and says how it finds the other members.
type Config struct {
	// Self is this node. Members with another Self.Region are ignored.
	Self cluster.Member
	// Region is the region of the node's fleet. Members that announce another are ignored, but not those that announce none.
	Region string
	// Bind is the IP address and port to listen on for UDP and TCP, such as ":7946" or "[fdaa::3]:7946". Without an IP address,
	// the node listens on all interfaces. Empty means ":7946".
	Bind string
	// Advertise is the host or host:port at which other nodes reach Bind. A name is resolved at startup. Missing parts come from
	// Bind. If Bind has no host either, the host comes from Self.Address. If a name resolves only to loopback, and a
	// seed or a member is on another machine, the node advertises its address on the route to that machine.
	Advertise string
	// Join lists seed addresses as host or host:port. The default port is the port of Bind. A name stands for all of its
	// addresses and is resolved again periodically. The node's own address is ignored.
	Join []string
	// WasAlone means that the node's last process had no peer. If all seeds name this node, it then waits only a second for one.
	WasAlone bool
	// Keys are the encryption keys, of 16, 24 or 32 bytes each. The first key encrypts, and all keys decrypt. Without keys,
	// gossip is not encrypted.
	Keys [][]byte
	// Admit reports whether a node at an address may take part in gossip without Keys. If it is nil, any node may.
	Admit func(netip.Addr) bool
	// Load returns the node's current number of active tenants. Changes are gossiped to the other members. If Load is nil, the
	// node keeps reporting Self.ActiveTenants.
	Load func() int
	// Tuning trades detection speed against stability and traffic. The zero value suits a single region.
	Tuning Tuning
}

// checksAddresses reports whether Admit applies.
func (c *Config) checksAddresses() bool { return c.Admit != nil && len(c.Keys) == 0 }

// Deps holds the external dependencies of a View. A nil Network or Resolve selects the real implementation.
type Deps struct {
	// Network opens the gossip port.
	Network Network
	// Resolve returns the addresses of a host name.
	Resolve func(ctx context.Context, host string) ([]netip.Addr, error)
	// Source returns this machine's address on the route to another machine, and false for any other address.
	// The default for a Network that is not the real one finds no route.
	Source func(to netip.Addr) (netip.Addr, bool)
	Logger *slog.Logger
	// Registerer registers the metrics; nil disables them.
	Registerer prometheus.Registerer
}

func (d Deps) withDefaults() Deps {
	if d.Source == nil {
		d.Source = sourceAddress
		if d.Network != nil {
			d.Source = func(netip.Addr) (netip.Addr, bool) { return netip.Addr{}, false }
		}
	}
	if d.Network == nil {
		d.Network = osNetwork{}
	}
	if d.Resolve == nil {
		d.Resolve = func(ctx context.Context, host string) ([]netip.Addr, error) {
			return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
		}
	}
	d.Logger = cmp.Or(d.Logger, slog.New(slog.DiscardHandler))
	return d
}

// ParseKeys parses a comma-separated list of base64 keys. Its errors never contain a key.
func ParseKeys(list string) ([][]byte, error) {
	var keys [][]byte
	var errs []error
	for i, s := range splitList(list) {
		key, err := base64.StdEncoding.DecodeString(s)
		switch {
		case err != nil:
			errs = append(errs, fmt.Errorf("gossip key %d must be in base64", i+1))
		case memberlist.ValidateKey(key) != nil:
			errs = append(errs, fmt.Errorf("gossip key %d must have 16, 24 or 32 bytes, got %d", i+1, len(key)))
		}
		keys = append(keys, key)
	}
	if len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	return keys, nil
}

// ParseJoin parses a comma-separated list of addresses, each host or host:port.
func ParseJoin(list string) ([]string, error) {
	var errs []error
	hosts := splitList(list)
	for _, s := range hosts {
		if _, err := parseEndpoint(s); err != nil {
			errs = append(errs, err)
		}
	}
	if strings.Contains(list, "@") { // a separator may have split a password
		return nil, fmt.Errorf("address must be host or host:port, got %q", display.URL(list))
	}
	if len(errs) > 0 {
		return nil, errors.Join(errs...)
	}
	return hosts, nil
}

func splitList(list string) []string {
	return strings.FieldsFunc(list, func(c rune) bool { return c == ',' || c == ' ' || c == '\t' || c == '\n' || c == '\r' })
}

// endpoint is a host name or IP address and a port. The port is 0 if none was given.
type endpoint struct {
	host string
	port uint16
}

func parseEndpoint(s string) (endpoint, error) {
	if at, err := netip.ParseAddr(strings.Trim(s, "[]")); err == nil {
		return endpoint{at.String(), 0}, nil
	}
	host, number, found := s, "", strings.Contains(s, ":")
	if found {
		var err error
		if host, number, err = net.SplitHostPort(s); err != nil {
			return endpoint{}, fmt.Errorf("address must be host or host:port, got %q", display.Value(s))
		}
	}
	port, err := strconv.ParseUint(number, 10, 16)
	if host == "" || strings.ContainsAny(host, "/@ ") || found && (err != nil || port == 0) {
		return endpoint{}, fmt.Errorf("address must be host or host:port, got %q", display.Value(s))
	}
	return endpoint{host, uint16(port)}, nil
}

// CheckBind returns an error if s is not a valid Config.Bind.
func CheckBind(s string) error {
	_, err := parseBind(s)
	return err
}

// CheckAdvertise returns an error if s is not a valid Config.Advertise. The empty string is valid.
func CheckAdvertise(s string) error {
	if s == "" {
		return nil
	}
	p, err := parseEndpoint(s)
	if err != nil {
		return fmt.Errorf("gossip advertise: %w", err)
	}
	if !cluster.Callable(p.host) {
		return fmt.Errorf("gossip advertise: address must have a host that other nodes can call, got %q", s)
	}
	return nil
}

// parseBind parses a listen address. The zero IP address means all interfaces.
func parseBind(s string) (netip.AddrPort, error) {
	if s == "" {
		return netip.AddrPortFrom(netip.Addr{}, DefaultPort), nil
	}
	host, number, err := net.SplitHostPort(s)
	var at netip.Addr
	if err == nil && host != "" {
		at, err = netip.ParseAddr(host)
	}
	port, errPort := strconv.ParseUint(number, 10, 16)
	if err != nil || errPort != nil {
		return netip.AddrPort{}, fmt.Errorf("gossip bind must be ip:port or :port, got %q", s)
	}
	if at.IsValid() && at.IsUnspecified() {
		at = netip.Addr{}
	}
	return netip.AddrPortFrom(at, uint16(port)), nil
}
