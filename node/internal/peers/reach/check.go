package reach

import (
	"context"
	"encoding/json"
	"errors"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/dialerr"
	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/internal/network/httpjson"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Path is the route at which a node tries to connect for a peer. Any status but 200 means that it cannot take the address's work.
const Path = "/internal/cluster/reach"

const (
	maxAsked   = 4 // peers in one check
	askTimeout = time.Second
)

// request is the JSON body of a POST to Path.
type request struct {
	Address string `json:"address"`
}

// checkKey marks the context of a check's dial, which must not cause another check.
type checkKey struct{}

// check has the peers connect to an address, and then this node. A dial that is merely slow counts as failed once, and gives the
// next one more time.
func (m *Monitor) check(ctx context.Context, s *suspect) verdict {
	if m.Asks != nil && !m.Asks(ctx, s.address) {
		return verdict{failed: true}
	}
	peers, fastest := m.askPeers(ctx, s)
	patience := slowDial + 2*max(fastest, time.Duration(s.dialTime.Load()))
	result := make(chan error, 1)
	go func() {
		began := time.Now()
		err := m.dial(ctx, s.address)
		if err == nil {
			s.dialTime.Store(int64(time.Since(began)))
		}
		result <- err
	}()
	select {
	case err := <-result:
		if !unreachable(err) || ctx.Err() != nil {
			return verdict{}
		}
	case <-time.After(patience):
		// At a congested server, one peer's connection may have been luck.
		if isNew := m.verdictOf(s.address).peers == nil; isNew && peers != nil {
			peers, _ = m.askPeers(ctx, s)
		}
		if m.late.has(s.address) || len(result) > 0 && <-result == nil {
			return verdict{}
		}
	}
	return verdict{failed: true, peers: peers}
}

// askPeers returns the peers that have connected, and the time that the first has taken. It prefers those of the previous check, so
// that a tenant's work keeps going to one node.
func (m *Monitor) askPeers(ctx context.Context, s *suspect) (connected []string, fastest time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	previous := m.verdictOf(s.address).peers
	ids := slices.DeleteFunc(m.Peers.PeerIDs(), func(id string) bool { return slices.Contains(previous, id) })
	rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	ids = slices.Concat(previous, ids)
	body, _ := json.Marshal(request{s.address}) // a string can be encoded
	began := time.Now()
	var mu sync.Mutex
	var asking sync.WaitGroup
	for _, id := range ids[:min(len(ids), maxAsked)] {
		asking.Go(func() {
			if _, err := m.Peers.Post(ctx, id, Path, body); err != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			if connected = append(connected, id); len(connected) == 1 {
				fastest = time.Since(began)
			}
		})
	}
	asking.Wait()
	return connected, fastest
}

// ServeHTTP connects to an address for a peer, through this node's egress guard.
func (m *Monitor) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var q request
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
		httpjson.Error(w, http.StatusBadRequest, "the check cannot be read: "+err.Error())
		return
	}
	ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
	defer cancel()
	willing := m.Available() && !isLocal(q.Address) && !m.late.has(q.Address) && !m.Paused(job.HostOf(q.Address))
	if !willing || m.dial(ctx, q.Address) != nil {
		httpjson.Error(w, http.StatusConflict, "this node cannot take the work for that address")
	}
}

// Reaches reports whether one of a target's addresses accepts or refuses a connection. It is also true if m is nil, or has none to try.
func (m *Monitor) Reaches(ctx context.Context, target string) bool {
	if m == nil {
		return true
	}
	addresses := m.addresses(target)
	responds := func(err error) bool { return !unreachable(err) || errors.Is(err, syscall.ECONNREFUSED) }
	return len(addresses) == 0 || m.dialAny(ctx, addresses, responds)
}

// Connects reports whether the node accepts work, and connects to one of a target's addresses through its egress guard. A local
// target is not tried, because its address does not name a Unix socket.
func (m *Monitor) Connects(ctx context.Context, target string) bool {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	return m.Available() && (m.IsLocal(target) || m.dialAny(ctx, allAddresses(target, m.Members), func(err error) bool { return err == nil }))
}

// dialAny reports whether the dial to any address has a result for which good is true.
func (m *Monitor) dialAny(ctx context.Context, addresses []string, good func(error) bool) bool {
	results := make(chan error, len(addresses))
	for _, address := range addresses {
		go func() { results <- m.dial(ctx, address) }()
	}
	for range addresses {
		if good(<-results) {
			return true
		}
	}
	return false
}

func (m *Monitor) dial(ctx context.Context, address string) error {
	c, err := m.Egress.Dial(context.WithValue(ctx, checkKey{}, true), "tcp", address)
	if err == nil {
		_ = c.Close()
	}
	return err
}

// unreachable reports whether a dial has failed for another reason than the egress guard, which no peer may bypass, or this
// machine's lack of sockets.
func unreachable(err error) bool {
	_, blocked := errors.AsType[*egress.BlockedError](err)
	return err != nil && !blocked && dialerr.Shortage(err) == nil
}
