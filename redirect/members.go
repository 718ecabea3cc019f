package redirect

import (
	"errors"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/wire/protocol"
)

// A static list only seeds the table. A node names its cluster's members in its signed response to a probe, and the prober adds
// them as learned endpoints. Each stays hidden until it has signed a response for that region itself, because a private address
// may be another server here. A probe also names its sender, so that a node whose seeds have all stopped finds the region again.

const (
	// membersHeader holds the responder's region, its ID and its cluster's addresses, separated by spaces.
	membersHeader = "X-Aquifer-Region-Members"
	// maxMembersBytes keeps that header within a proxy's buffer. Each member of a larger cluster names another part of it.
	maxMembersBytes = 2 << 10
)

var errUnsigned = errors.New("the response is not signed by a node of this region")

// memberList is the content of membersHeader. It is zero for a response without a valid one.
type memberList struct {
	id   string
	urls []string
}

// ownAddresses returns the addresses of the node's cluster, starting with its own.
func (rt *Router) ownAddresses() (urls []string) {
	members := rt.cfg.Members()
	self := max(slices.IndexFunc(members, func(m cluster.Member) bool { return m.ID == rt.cfg.NodeID }), 0)
	size := 0
	for _, m := range slices.Concat(members[self:], members[:self]) {
		if size += len(m.Address) + 1; size <= maxMembersBytes && m.State != cluster.Offline {
			urls = append(urls, m.Address)
		}
	}
	return urls
}

// probePath returns the path of a probe. The sender is in the query, because the signature covers that.
func (rt *Router) probePath() string {
	if own := rt.ownAddresses(); len(own) > 0 && rt.cfg.Seal.Enforced() {
		return "/ready?" + url.Values{"region": {rt.cfg.Self}, "address": {own[0]}}.Encode()
	}
	return "/ready"
}

// ExchangeMembers adds the node's protocol version to the header of the response to r. If r is another node's signed
// probe, it also adds the node's cluster.
func (rt *Router) ExchangeMembers(header http.Header, r *http.Request) {
	header.Set(protocol.Header, protocol.Current.String())
	if hop, _ := cluster.HopOf(r); !hop.Sealed {
		return
	}
	text := strings.Join(append([]string{rt.cfg.Self, rt.cfg.NodeID}, rt.ownAddresses()...), " ")
	header.Set(membersHeader, text)
	rt.cfg.Seal.SignResponse(header, r, text)
	query := r.URL.Query()
	rt.table.suggest(Region{Name: query.Get("region"), URLs: query["address"]})
}

// learnMembers records the members in a response to a probe. It fails if a learned address has not proved its region.
func (rt *Router) learnMembers(n nodeAddr, probe *http.Request, header http.Header) (err error) {
	if !rt.cfg.ListsSeeds {
		return nil
	}
	var list memberList
	text := header.Get(membersHeader)
	words := strings.Fields(text)
	if len(words) >= 2 && words[0] == n.region && rt.cfg.Seal.VerifyResponse(header, probe, text) {
		list = memberList{id: words[1], urls: words[2:]}
	}
	rt.table.update(n.region, n.url, func(e *endpoint) {
		if e.learned && list.id == "" {
			err = errUnsigned
			return
		}
		e.members = list
		rt.table.add(Region{Name: n.region, URLs: list.urls})
	})
	return err
}

// Learned returns the addresses that are not in the provider's list, for Config.Remembered.
func (rt *Router) Learned() (list []Region) {
	t := &rt.table
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.discovered.Load() {
		return rt.cfg.Remembered
	}
	for _, name := range slices.Sorted(maps.Keys(t.regions)) {
		r := Region{Name: name}
		for _, e := range t.regions[name] {
			if e.learned && !e.unlisted {
				r.URLs = append(r.URLs, e.url)
			}
		}
		if len(r.URLs) > 0 {
			list = append(list, r)
		}
	}
	return list
}

// suggest adds addresses to a listed region in which no node responds. Otherwise its nodes name its members themselves.
func (t *table) suggest(r Region) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.learns && !slices.ContainsFunc(t.regions[r.Name], (*endpoint).responds) {
		t.add(r)
	}
}

// add adds learned endpoints to a listed region. The caller holds t.mu.
func (t *table) add(r Region) {
	isSeed := func(e *endpoint) bool { return !e.learned && !e.unlisted }
	if !slices.ContainsFunc(t.regions[r.Name], isSeed) {
		return
	}
	secure := slices.ContainsFunc(t.regions[r.Name], func(e *endpoint) bool { return isSeed(e) && isHTTPS(e.url) })
	for _, address := range r.URLs {
		if t.find(r.Name, address) != nil || secure && !isHTTPS(address) {
			continue
		}
		if canonical, err := cluster.ParseAddress(address); err == nil && canonical == address {
			e := newEndpoint(address)
			e.learned = true
			e.hidden = true
			e.sinceProbe = recheckInterval // due at once
			t.regions[r.Name] = append(t.regions[r.Name], e)
		}
	}
}

func isHTTPS(address string) bool { return strings.HasPrefix(address, "https:") }

// review drops the learned endpoints that a region no longer names, and decides which are hidden. The caller holds t.mu.
func (t *table) review(region string) {
	nodes := t.regions[region]
	named, seedIDs := make(map[string]bool), make(map[string]bool)
	for _, e := range nodes {
		if e.responds() {
			for _, address := range e.members.urls {
				named[address] = true
			}
			seedIDs[e.members.id] = seedIDs[e.members.id] || !e.learned
		}
	}
	isGone := func(e *endpoint) bool { return len(named) > 0 && !named[e.url] && !e.responds() }
	known := 0
	for _, e := range nodes {
		if named[e.url] && (!e.learned || e.members.id != "") {
			known++
		}
	}
	for _, e := range nodes {
		if e.learned {
			e.hidden = e.members.id == "" || seedIDs[e.members.id] // a seed may be another name of the same node
		} else {
			e.hidden = isGone(e) && known == len(named) // otherwise it may be the only way to a member
		}
	}
	t.regions[region] = slices.DeleteFunc(nodes, func(e *endpoint) bool {
		return e.learned && isGone(e) && len(e.requests) == 0
	})
}
