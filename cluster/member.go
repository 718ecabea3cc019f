package cluster

import (
	"fmt"
	"net/netip"
	"net/url"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
)

// State is a member's lifecycle state.
type State string

const (
	// Active means that the member accepts new work.
	Active State = "active"
	// Draining means that the member finishes its existing work and gets no new tenants.
	Draining State = "draining"
	// Offline means that the member has left.
	Offline State = "offline"
)

// DefaultCapacity is the capacity of a member that does not set one.
const DefaultCapacity = 100

// Member describes one node of a region. Its JSON form is used in heartbeats and in GET /health.
type Member struct {
	// ID identifies the node for the lifetime of its disk. It must satisfy IDRule.
	ID string `json:"id"`
	// Address is the base URL by which the other members reach the node, without a path.
	Address string `json:"address,omitempty"`
	// Region is the node's region code, or empty if there is only one region.
	Region string `json:"region,omitempty"`
	// State is the node's lifecycle state. A member with an empty or unknown state owns no tenants.
	State State `json:"state,omitempty"`
	// Capacity is the number of active tenants that the node is sized for, and also its weight in the ranking. 0 means
	// DefaultCapacity.
	Capacity int `json:"user_capacity,omitempty"`
	// ActiveTenants is the number of active tenants that the node last reported.
	ActiveTenants int `json:"active_users,omitempty"`
	// Version is the node's software version. It is informational.
	Version string `json:"version,omitempty"`
	// Protocol is the node's version of the protocol between nodes. A static member list does not have it.
	Protocol protocol.Version `json:"protocol,omitempty"`
}

const (
	maxID      = 128
	maxAddress = 512
)

// IDRule describes a valid node ID, for use in messages.
const IDRule = `1 to 128 visible ASCII characters without "," and "="`

// CheckID returns an error if id is not a valid node ID.
func CheckID(id string) error {
	if id == "" || len(id) > maxID {
		return fmt.Errorf("node id must have 1 to %d characters, got %d", maxID, len(id))
	}
	for _, c := range []byte(id) {
		if c <= ' ' || c > '~' || c == ',' || c == '=' {
			return fmt.Errorf(`node id must be visible ASCII without "," and "=", got %q`, id)
		}
	}
	return nil
}

// ParseAddress validates a member's address and returns its canonical form: an http or https URL with a host that other nodes can
// reach, and without a path, a trailing slash or a default port.
func ParseAddress(s string) (string, error) {
	if len(s) > maxAddress {
		return "", fmt.Errorf("node address must have at most %d characters, got %d", maxAddress, len(s))
	}
	u, err := url.Parse(s)
	if err != nil {
		return "", fmt.Errorf("node address must be a URL, got %q", display.URL(s))
	}
	host := strings.ToLower(u.Hostname())
	if ip, err := netip.ParseAddr(u.Hostname()); err == nil { // keeps the case of an IPv6 zone
		host = ip.Unmap().String()
	}
	port, errPort := strconv.ParseUint(u.Port(), 10, 16)
	switch {
	case u.Scheme != "http" && u.Scheme != "https":
		return "", fmt.Errorf("node address must begin with http:// or https://, got %q", display.URL(s))
	case host == "":
		return "", fmt.Errorf("node address must have a host, got %q", display.URL(s))
	case u.User != nil || u.Path != "" && u.Path != "/" || u.RawQuery != "" || u.ForceQuery || u.Fragment != "":
		return "", fmt.Errorf("node address must contain only a scheme, host and port, got %q", display.URL(s))
	case u.Port() == "" && strings.HasSuffix(u.Host, ":"), u.Port() != "" && (errPort != nil || port == 0):
		return "", fmt.Errorf("node address must have a port from 1 to 65535, or none, got %q", s)
	case !Callable(host):
		return "", fmt.Errorf("node address must have a host that other nodes can call, got %q", s)
	}
	return u.Scheme + "://" + hostPort(u.Scheme, host, port), nil
}

// Callable reports whether other nodes can use host to reach exactly one node. host is a name or an IP address without brackets.
// Unspecified, multicast and broadcast addresses are not callable, nor are names with invalid characters.
func Callable(host string) bool {
	if ip, err := netip.ParseAddr(host); err == nil {
		ip = ip.Unmap()
		return !ip.IsUnspecified() && !ip.IsMulticast() && ip != netip.AddrFrom4([4]byte{255, 255, 255, 255})
	}
	return !strings.ContainsFunc(host, func(c rune) bool { // non-ASCII names are converted to Punycode when dialed
		return c < 0x80 && !strings.ContainsRune("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-_.", c)
	})
}

// hostPort formats the host and port of a URL. It omits the scheme's default port.
func hostPort(scheme, host string, port uint64) string {
	if strings.Contains(host, ":") {
		host = "[" + strings.ReplaceAll(host, "%", "%25") + "]"
	}
	if port == 0 || scheme == "http" && port == 80 || scheme == "https" && port == 443 {
		return host
	}
	return host + ":" + strconv.FormatUint(port, 10)
}

// Check returns an error if the member is invalid. Providers check every remote member before they add it to a roster.
func (m Member) Check() error {
	if err := CheckID(m.ID); err != nil {
		return err
	}
	if _, err := ParseAddress(m.Address); err != nil {
		return fmt.Errorf("member %s: %w", m.ID, err)
	}
	if m.Capacity < 0 || m.ActiveTenants < 0 {
		return fmt.Errorf("member %s: capacity and active tenants must not be negative, got %d and %d", m.ID, m.Capacity, m.ActiveTenants)
	}
	return nil
}

// Weight returns the member's relative share of the tenants. It is at least 1.
func (m Member) Weight() int {
	if m.Capacity <= 0 {
		return DefaultCapacity
	}
	return m.Capacity
}

// equalIgnoringLoad reports whether the members are equal apart from ActiveTenants.
func (m Member) equalIgnoringLoad(other Member) bool {
	m.ActiveTenants = other.ActiveTenants
	return m == other
}
