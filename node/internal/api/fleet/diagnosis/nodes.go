package diagnosis

import (
	"cmp"
	"maps"
	"slices"
	"strings"
)

func (n Node) lacksValkey() bool {
	return slices.ContainsFunc(slices.Collect(maps.Values(n.Valkey)), func(err string) bool { return err != "" })
}

// checkCluster reports the nodes of one region that have different member lists or files.
func (d *diagnosis) checkCluster(nodes []Node) {
	nodes = filter(nodes, func(n Node) bool { return !n.Draining }) // a successor may well have other files
	serving := filter(nodes, func(n Node) bool { return n.state() == live && !n.lacksValkey() })
	for _, n := range serving {
		if apart := filter(serving, func(m Node) bool { return m.ID != n.ID && !slices.Contains(n.Members, m.ID) }); len(apart) > 0 {
			d.Faultf("A cluster is split: the members of %s do not include %s. Check the network between them, and their AQUIFER_CLUSTER_ settings.",
				n.ID, ids(apart))
			break
		}
	}
	if len(d.lackingTokens()) > 0 { // that explains a difference
		return
	}
	comparing := filter(nodes, func(n Node) bool { return len(n.Differing) > 0 })
	if len(comparing) == 0 {
		return
	}
	usual := slices.MinFunc(comparing, func(a, b Node) int { return cmp.Compare(len(a.Differing), len(b.Differing)) })
	// Two releases may give the same files different digests.
	if odd := filter(nodes, func(n Node) bool { return n.Version == usual.Version && slices.Contains(usual.Differing, n.ID) }); len(odd) > 0 {
		d.Faultf("The files of %s differ from those of %s, in routes, limits or tokens. Give them the same files, and run `aquifer reload --fleet`.",
			ids(odd), usual.ID)
	}
}

// lackingTokens returns the nodes without tokens, if another node has some.
func (d *diagnosis) lackingTokens() []Node {
	if !slices.ContainsFunc(d.Nodes, func(n Node) bool { return n.Tokens != nil && *n.Tokens }) {
		return nil
	}
	return filter(d.Nodes, func(n Node) bool { return n.Tokens != nil && !*n.Tokens })
}

// checkTokens reports the nodes through which a client can pass the token check of the others.
func (d *diagnosis) checkTokens() {
	if nodes := d.lackingTokens(); len(nodes) > 0 {
		d.Faultf("No tokens are set on %s, although other nodes have some, so its trusted networks reach the jobs of all nodes "+
			"without a token. Give every node the same tokens, and restart it.", ids(nodes))
	}
}

// checkValkey reports each Valkey that some node cannot use.
func (d *diagnosis) checkValkey() {
	servers := make(map[string]string)
	for _, n := range d.Nodes {
		maps.Copy(servers, n.Valkey)
	}
	for _, address := range slices.Sorted(maps.Keys(servers)) {
		failing := filter(d.Nodes, func(n Node) bool { return n.Valkey[address] != "" })
		if len(failing) == 0 {
			continue
		}
		advice := "No node reaches that address. Start Valkey, or correct its URL."
		if slices.ContainsFunc(d.Nodes, func(n Node) bool { err, uses := n.Valkey[address]; return uses && err == "" }) {
			advice = "Other nodes can, so check the network and the password there."
		}
		d.Faultf("%s cannot reach Valkey at %s (%s). %s", ids(failing), address, failing[0].Valkey[address], advice)
	}
}

// checkFleetNames reports the nodes that do not see each other's data in Valkey.
func (d *diagnosis) checkFleetNames() {
	var names []string
	users := filter(d.Nodes, func(n Node) bool { return len(n.Valkey) > 0 })
	for name, nodes := range groups(users, func(n Node) string { return cmp.Or(n.FleetName, "no name") }) {
		names = append(names, name+" on "+ids(nodes))
	}
	if len(names) > 1 {
		d.Faultf("The nodes differ in AQUIFER_FLEET_NAME, so they do not see each other's data in Valkey: %s. "+
			"Give all of them the same name, and restart those that change.", strings.Join(names, "; "))
	}
}

// checkNodes reports what the nodes have found themselves.
func (d *diagnosis) checkNodes() {
	notReady := filter(d.Nodes, func(n Node) bool { return n.state() == unready && !n.lacksValkey() })
	for reason, nodes := range groups(notReady, func(n Node) string { return n.NotReady }) {
		d.Faultf("%s cannot take work: %s. Unless the node is still starting, see its log.", ids(nodes), reason)
	}
	if nodes := filter(d.Nodes, func(n Node) bool { return n.StoreFull && n.NotReady == "" }); len(nodes) > 0 {
		d.Faultf("The store of %s is full, so new jobs get 429 there. Enlarge the volume, raise AQUIFER_DB_MAX_BYTES, or lower the retention.",
			ids(nodes))
	}
	for addresses, nodes := range groups(d.Nodes, func(n Node) string { return list(n.CutOff) }) {
		d.Faultf("%s cannot connect to %s, although other nodes can. Check the firewall, routes and DNS of %[1]s.",
			ids(nodes), addresses)
	}
	if nodes := filter(d.Nodes, func(n Node) bool { return n.DiscoveryError != "" }); len(nodes) > 0 {
		d.Faultf("%s cannot discover the regions (%s). Check the DNS server or the API token there.", ids(nodes), nodes[0].DiscoveryError)
	}
	for _, n := range d.Nodes {
		for _, text := range n.Faults {
			d.Faultf("%s", text)
		}
		for _, text := range n.Notices {
			d.Noticef("%s", text)
		}
	}
}

func (d *diagnosis) checkVersions() {
	var versions []string
	for version, nodes := range groups(d.Nodes, func(n Node) string { return n.Version }) {
		versions = append(versions, version+" on "+ids(nodes))
	}
	if len(versions) > 1 {
		d.Faultf("The nodes run different versions: %s. Finish the upgrade or the rollback, one node at a time.", strings.Join(versions, "; "))
	}
}
