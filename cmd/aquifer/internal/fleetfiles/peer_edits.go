package fleetfiles

import (
	"cmp"
	"fmt"
	"net"
	"path"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// The settings whose values differ between the nodes of a fleet.
const (
	nodeIDVar    = "AQUIFER_NODE_ID"
	listenVar    = "AQUIFER_LISTEN"
	storeVar     = "DB_PATH"
	bindVar      = "AQUIFER_CLUSTER_GOSSIP_BIND"
	advertiseVar = "AQUIFER_CLUSTER_GOSSIP_ADVERTISE"
	joinVar      = "AQUIFER_CLUSTER_JOIN"
	selfIDVar    = "AQUIFER_CLUSTER_SELF_ID"
)

// adoptEdits gives an added node the file of a peer, and notes each edit that the copy lacks. The notes have no values,
// because a value may be a secret.
func (f *Fleet) adoptEdits(n *Node) {
	isAdded := func(p *Node) bool { return p.Added }
	peers := slices.DeleteFunc(f.nodesOf(n.Region), isAdded)
	if len(peers) == 0 {
		peers = f.Nodes[:1] // the added nodes come last
	}
	peer := peers[0]
	lost := f.copyFile(n, peer)
	for _, name := range lost {
		f.notef("%s.env lacks the %s of %s, which cannot apply to this node.", n.ID, name, peer.ID)
	}
	for _, name := range namesIn(n.env) {
		namesPeer := word(peer.ID).MatchString(get(n.env, name)) ||
			(peer.host != n.host && word(peer.host).MatchString(get(n.env, name)))
		if namesPeer && !listsNodes(name) {
			f.notef("%s.env has the %s of %s, which names that node or its host.", n.ID, name, peer.ID)
		}
	}
	for _, other := range peers[1:] {
		alike := *n
		lacking := f.copyFile(&alike, other)
		for _, name := range namesIn(n.env + "\n" + other.env) {
			differs := get(alike.env, name) != get(n.env, name) && !listsNodes(name)
			if differs || slices.Contains(lacking, name) {
				f.notef("%s.env is a copy of %s.env, and lacks the %s of %s.", n.ID, peer.ID, name, other.ID)
			}
		}
	}
}

func listsNodes(name string) bool { return name == joinVar || name == "AQUIFER_REGIONS" }

// copyFile sets a node's file to a peer's, adapted to the node. It returns the edited settings that it had to replace.
func (f *Fleet) copyFile(n, peer *Node) (lost []string) {
	n.env, n.scheme = peer.env, peer.scheme
	n.unset(selfIDVar)
	n.unset(advertiseVar)
	f.setOwnSettings(n)
	for _, name := range []string{nodeIDVar, selfIDVar, advertiseVar} {
		if value := get(peer.env, name); value != "" && value != peer.ID {
			lost = append(lost, name)
		}
	}
	carry := func(name, value string) {
		if value == "" {
			lost = append(lost, name)
		} else {
			n.set(name, value)
		}
	}
	carry(storeVar, f.storePath(n, peer))
	carry(listenVar, f.listenAddress(n, peer, listenVar, 0))
	carry(bindVar, f.listenAddress(n, peer, bindVar, gossipOffset))

	extra := slices.DeleteFunc(splitList(get(peer.env, joinVar)), func(seed string) bool {
		host, _, _ := net.SplitHostPort(seed)
		return slices.ContainsFunc(f.Nodes, func(p *Node) bool { return p.host == host })
	})
	if peer.Region != n.Region && len(extra) > 0 {
		extra = nil
		lost = append(lost, joinVar)
	}
	n.set(joinVar, strings.Join(append(f.seeds(n.Region), extra...), ","))
	return lost
}

// storePath adapts a peer's DB_PATH to a node. It returns "" if the peer has none.
func (f *Fleet) storePath(n, peer *Node) string {
	theirs := get(peer.env, storeVar)
	own := word(peer.ID).ReplaceAllString(theirs, "${1}"+n.ID+"${2}")
	if own == theirs && own != "" && f.sharesMachine(n) {
		return path.Join(path.Dir(own), n.ID, path.Base(own))
	}
	return own
}

// listenAddress adapts a peer's address to a node, or returns "". Unless edited, its port is offset below the API's.
func (f *Fleet) listenAddress(n, peer *Node, name string, offset int) string {
	theirs := get(peer.env, name)
	if theirs == peer.bind(peer.port-offset) {
		return n.bind(n.port - offset)
	}
	host, port, err := net.SplitHostPort(theirs)
	if err != nil {
		return ""
	}
	if port == strconv.Itoa(peer.port-offset) {
		port = strconv.Itoa(n.port - offset)
	} else if f.sharesMachine(n) {
		return "" // the port may be taken
	}
	switch {
	case host == peer.host:
		return n.bind(atoi(port))
	case host == "" || net.ParseIP(host).IsUnspecified() || isLoopback(host):
		return net.JoinHostPort(host, port)
	}
	return "" // another address of the peer's machine
}

func (f *Fleet) sharesMachine(n *Node) bool {
	return slices.ContainsFunc(f.Nodes, func(p *Node) bool {
		return p.ID != n.ID && (p.host == n.host || isLoopback(p.host))
	})
}

// seeds returns the gossip addresses of a region's nodes, at the ports in their files.
func (f *Fleet) seeds(region string) (addresses []string) {
	for _, p := range f.nodesOf(region) {
		_, port, _ := net.SplitHostPort(get(p.env, bindVar))
		addresses = append(addresses, p.at(cmp.Or(atoi(port), p.port-gossipOffset)))
	}
	return addresses
}

func (f *Fleet) notef(format string, args ...any) {
	f.Notes = append(f.Notes, fmt.Sprintf(format, args...))
}

// word matches text, and one character on each side that shows it is not part of a longer ID or address.
func word(text string) *regexp.Regexp {
	return regexp.MustCompile(`(^|[^[:alnum:]])` + regexp.QuoteMeta(text) + `($|[^[:alnum:]])`)
}

// atoi returns 0 for text that is not a number.
func atoi(text string) int {
	n, _ := strconv.Atoi(text)
	return n
}
