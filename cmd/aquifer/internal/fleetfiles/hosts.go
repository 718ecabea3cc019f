package fleetfiles

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/cluster/gossip"
	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/redirect"
)

const (
	defaultPort = 8080
	// gossipOffset is how far a node's gossip port is below its API port, so that several nodes can share a host.
	gossipOffset = defaultPort - gossip.DefaultPort
	minPort      = 1024 + gossipOffset
)

// Node is a node of the fleet.
type Node struct {
	ID, Region string
	// Added is set if the node had no file yet. Changed is set if its file has changed, so that it must restart.
	Added, Changed bool

	scheme, host string
	port         int
	env          string // the contents of its file
}

// URL returns the address of the node's API.
func (n *Node) URL() string { return n.scheme + "://" + n.at(n.port) }

func (n *Node) at(port int) string { return net.JoinHostPort(n.host, strconv.Itoa(port)) }

// bind returns the address on which the node listens. A name may resolve differently on the host itself, so it gets all interfaces.
func (n *Node) bind(port int) string {
	if _, err := netip.ParseAddr(n.host); err != nil {
		return ":" + strconv.Itoa(port)
	}
	return n.at(port)
}

func isLoopback(host string) bool {
	ip, _ := netip.ParseAddr(host)
	return ip.IsLoopback() || host == "localhost"
}

// parseHosts parses arguments of the form REGION=HOST[:PORT],HOST[:PORT]. A comma may also come before the next region.
func parseHosts(args []string) (nodes []*Node, _ error) {
	for _, arg := range args {
		if !strings.Contains(arg, "=") || strings.Contains(arg, "@") {
			return nil, fmt.Errorf("an argument must have the form REGION=HOST,HOST, got %q", display.URL(arg))
		}
		var region string
		for entry := range strings.SplitSeq(arg, ",") {
			if name, host, ok := strings.Cut(entry, "="); ok {
				region = strings.TrimSpace(name)
				entry = host
			}
			if err := redirect.CheckName(region); err != nil {
				return nil, err
			}
			n, err := parseHost(strings.TrimSpace(entry))
			if err != nil {
				return nil, fmt.Errorf("region %s: %w", region, err)
			}
			n.Region = region
			nodes = append(nodes, n)
		}
	}
	return nodes, nil
}

func parseHost(text string) (*Node, error) {
	host, number, err := net.SplitHostPort(text)
	if err != nil {
		host = strings.Trim(text, "[]")
	}
	port, err := strconv.Atoi(cmp.Or(number, strconv.Itoa(defaultPort)))
	if host = strings.ToLower(host); host == "localhost" {
		host = "127.0.0.1"
	}
	ip, _ := netip.ParseAddr(host) // zero for a name
	isName := strings.Trim(host, "abcdefghijklmnopqrstuvwxyz0123456789-_.") == "" && strings.Trim(host, "0123456789.") != ""
	switch {
	case err != nil || !ip.IsValid() && !isName || !cluster.Callable(host) || ip.Zone() != "":
		return nil, fmt.Errorf("a host must be an IP address or a DNS name, with an optional :PORT, got %q", display.Value(text))
	case port < minPort || port > 65535:
		return nil, fmt.Errorf("a port must be %d to 65535, because gossip uses the port %d below it, got %d", minPort, gossipOffset, port)
	case !ip.IsValid():
	case !ip.IsLoopback() && !ip.IsPrivate() && !netip.MustParsePrefix("100.64.0.0/10").Contains(ip): // as in many VPNs
		return nil, fmt.Errorf("a host must be in a private network or a VPN, because the nodes use plain HTTP, got %q", text)
	default:
		host = ip.Unmap().String()
	}
	return &Node{scheme: "http", host: host, port: port}, nil
}

// nodeOf returns the node that an environment file describes, or nil if it describes none.
func nodeOf(id, env string) *Node {
	u, err := url.Parse(get(env, "AQUIFER_CLUSTER_SELF_ADDR"))
	if err != nil || u.Host == "" {
		return nil
	}
	port, _ := strconv.Atoi(cmp.Or(u.Port(), map[string]string{"http": "80", "https": "443"}[u.Scheme]))
	return &Node{ID: id, Region: get(env, "AQUIFER_REGION"), scheme: u.Scheme, host: u.Hostname(), port: port, env: env}
}

// add adds a node under the next unused ID of its region, unless the fleet has it already.
func (f *Fleet) add(n *Node) error {
	number := 1
	for _, other := range f.Nodes {
		distance := max(other.port-n.port, n.port-other.port)
		switch {
		case isLoopback(other.host) != isLoopback(n.host):
			return fmt.Errorf("either all hosts or none must be loopback addresses, got %s and %s", other.host, n.host)
		case other.host != n.host:
		case distance == 0 && other.Region == n.Region:
			return nil
		case distance == 0 || distance == gossipOffset:
			return fmt.Errorf("each node must have its own ports, but %s=%s needs one of %s", n.Region, n.at(n.port), other.ID)
		}
	}
	for _, id := range f.usedIDs {
		if taken, err := strconv.Atoi(strings.TrimPrefix(id, n.Region+"-")); err == nil {
			number = max(number, taken+1)
		}
	}
	n.ID = n.Region + "-" + strconv.Itoa(number)
	n.Added = true
	f.usedIDs = append(f.usedIDs, n.ID)
	f.Nodes = append(f.Nodes, n)
	return nil
}

// Regions returns the names of the regions, in the order of their first nodes.
func (f *Fleet) Regions() (names []string) {
	for _, n := range f.Nodes {
		if !slices.Contains(names, n.Region) {
			names = append(names, n.Region)
		}
	}
	return names
}

func (f *Fleet) nodesOf(region string) []*Node {
	return slices.DeleteFunc(slices.Clone(f.Nodes), func(n *Node) bool { return n.Region != region })
}
