// Package drift finds the members of a cluster whose configuration differs from this node's.
//
// Members exchange only digests. Those are keyed with the peer secret, so that an eavesdropper cannot test a guess of a token against
// them. A node sends one digest for each of its secrets, because the members' lists differ during a rotation.
package drift

import (
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

// PeerPath is the route of the exchange.
const PeerPath = "/internal/cluster/digests"

const (
	exchangeTimeout = time.Second
	// recheckInterval is the time between two exchanges while nothing changes. They find the members that have died or returned.
	recheckInterval = 30 * time.Second
)

// message is the request and the response of an exchange.
type message struct {
	From string `cbor:"1,keyasint"`
	// Digests needs a new field number whenever the same file gets another digest, so that two releases do not compare theirs.
	// v0.6.0 has 2, v0.11.0 has 3, v0.12.0 has 4, and v0.13.0 has 5.
	Digests []string `cbor:"6,keyasint"`
}

// observation is a node's digests at some time. A member that has not responded has none.
type observation struct {
	digests []string
	at      time.Time
}

// Monitor follows the digests of the other members. It is safe for concurrent use.
type Monitor struct {
	exchange.Rounds[observation] // of what this node has last sent
	selfID                       string

	mu      sync.Mutex // guards the fields below
	own     []string
	members map[string]observation
}

// NewMonitor returns a Monitor, which contacts no member before Set.
func NewMonitor(selfID string, peers exchange.Peers) *Monitor {
	m := &Monitor{selfID: selfID, members: make(map[string]observation)}
	m.Rounds = exchange.Rounds[observation]{Peers: peers, Update: m.update, Enabled: func() bool { return m.digests() != nil }}
	return m
}

// Digests returns the digest of a configuration under each secret.
func Digests(secrets []string, configuration []byte) (digests []string) {
	if len(secrets) == 0 { // such a cluster cannot have tokens or API keys
		secrets = []string{""}
	}
	for _, secret := range secrets {
		mac := hmac.New(sha256.New, []byte(secret))
		mac.Write([]byte(PeerPath)) // a digest must never be the signature of a request
		mac.Write(configuration)
		digests = append(digests, hex.EncodeToString(mac.Sum(nil)))
	}
	return digests
}

// Set records this node's peer secrets and its configuration, in a form that is the same on all nodes that agree.
func (m *Monitor) Set(secrets []string, configuration []byte) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.own = Digests(secrets, configuration)
}

func (m *Monitor) digests() []string {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.own
}

// Differing returns the sorted IDs of the members that are known to differ.
func (m *Monitor) Differing() (ids []string) {
	peers := m.Peers.PeerIDs()
	m.mu.Lock()
	defer m.mu.Unlock()
	isOwn := func(digest string) bool { return slices.Contains(m.own, digest) }
	for _, id := range peers {
		if theirs := m.members[id].digests; len(theirs) > 0 && !slices.ContainsFunc(theirs, isOwn) {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	return ids
}

// Refresh asks all members now. It returns those that have not responded, or whose release has other digests.
func (m *Monitor) Refresh(ctx context.Context) (unknown []string) {
	_, unknown = exchange.AskAll(m.Peers, func(id string) (struct{}, error) { return struct{}{}, m.exchangeWith(ctx, id) })
	return unknown
}

func (m *Monitor) update(ctx context.Context, id string, sent *observation) {
	if own := m.digests(); !slices.Equal(own, sent.digests) || time.Since(sent.at) >= recheckInterval {
		*sent = observation{own, time.Now()}
		_ = m.exchangeWith(ctx, id) // a member that starts later makes an exchange itself
	}
}

func (m *Monitor) exchangeWith(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, exchangeTimeout)
	defer cancel()
	began := time.Now()
	response, err := exchange.Send(ctx, m.Peers, id, PeerPath, message{m.selfID, m.digests()})
	m.record(id, observation{response.Digests, began})
	if err == nil && len(response.Digests) == 0 {
		return errors.New("the member has no digest to compare")
	}
	return err
}

// ServeHTTP serves PeerPath.
func (m *Monitor) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	exchange.Serve(w, r, func(request message) (message, error) {
		m.record(request.From, observation{request.Digests, time.Now()})
		return message{m.selfID, m.digests()}, nil
	})
}

// record keeps an observation unless a later one has overtaken it. It drops those of former members.
func (m *Monitor) record(id string, o observation) {
	m.mu.Lock()
	defer m.mu.Unlock()
	maps.DeleteFunc(m.members, func(_ string, old observation) bool { return o.at.Sub(old.at) > 2*recheckInterval })
	if !o.at.Before(m.members[id].at) {
		m.members[id] = o
	}
}
