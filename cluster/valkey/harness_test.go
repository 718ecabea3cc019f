package valkey_test

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"log/slog"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/cluster/valkey"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

func TestMain(m *testing.M) { valkeytest.Main(m) }

const (
	heartbeat = 200 * time.Millisecond
	// ttl is for nodes that must stay alive on a busy machine. short is for nodes whose expiry a test waits for. A promise lasts
	// a third of the TTL, so a process may stall for less than that without being replaced.
	ttl   = 30 * time.Second
	short = 9 * time.Second
	// long is a timeout that even a busy machine meets.
	long = time.Minute
	// patience bounds how long a test waits for an expected change.
	patience = time.Minute
)

// node is a running View with its own Valkey connection.
type node struct {
	*valkey.View
	t      *testing.T
	link   *link.Link
	cancel context.CancelFunc
	ended  chan struct{}
}

// member returns an active member with the given ID and capacity.
func member(id string, capacity int) cluster.Member {
	return cluster.Member{ID: id, Address: "http://" + id + ":8080", State: cluster.Active, Capacity: capacity}
}

// config returns the default configuration of a test node.
func config(t *testing.T, url string, self cluster.Member) valkey.Config {
	t.Helper()
	return valkey.Config{Self: self, Link: linked(t, url, long), Heartbeat: heartbeat, TTL: ttl}
}

// linked returns a Link to a Valkey with the given call timeout.
func linked(t testing.TB, url string, timeout time.Duration) *link.Link {
	t.Helper()
	l, err := link.New(link.Config{URL: url, Timeout: timeout, Logger: nopLogger()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return l
}

func nopLogger() *slog.Logger { return slog.New(slog.DiscardHandler) }

func start(t *testing.T, c valkey.Config) *node {
	t.Helper()
	v, err := valkey.New(c)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	n := &node{View: v, t: t, link: c.Link, cancel: cancel, ended: make(chan struct{})}
	go func() {
		defer close(n.ended)
		if err := v.Run(ctx); err != nil {
			t.Error(err)
		}
	}()
	t.Cleanup(n.leave)
	return n
}

// leave shuts the node down gracefully.
func (n *node) leave() {
	n.cancel()
	<-n.ended
}

// kill stops the node as kill -9 would.
func (n *node) kill() {
	n.link.Close()
	n.leave()
}

// await waits until the roster satisfies good.
func (n *node) await(what string, good func(*cluster.Roster) bool) *cluster.Roster {
	n.t.Helper()
	limit := time.NewTimer(patience)
	defer limit.Stop()
	for {
		changed := n.Changes()
		r := n.Roster()
		if good(r) {
			return r
		}
		select {
		case <-changed:
		case <-limit.C:
			n.t.Fatalf("timed out after %v: %s; the roster is %+v", patience, what, *r)
		}
	}
}

// sees waits until the node is settled with the given number of members.
func (n *node) sees(members int) {
	n.t.Helper()
	n.await(fmt.Sprintf("%d members", members), func(r *cluster.Roster) bool {
		return r.Unsettled == nil && len(r.Members) == members
	})
}

// owners returns an Owners that uses the node as its view and placement.
func (n *node) owners() *cluster.Owners {
	return cluster.NewOwners(cluster.OwnersConfig{View: n, Placement: n})
}

// owner returns the owner of a key in the node's view. It retries while the node is unsettled.
func (n *node) owner(key string) string {
	n.t.Helper()
	var o cluster.Owner
	valkeytest.Until(n.t, func() (err error) {
		o, err = n.owners().Of(n.t.Context(), key, nil)
		return err
	})
	return o.ID
}

// assigned is like owner, but retries until Valkey has the same owner. A node with a short timeout falls back to the ranking
// while Valkey is slow.
func (n *node) assigned(s *valkeytest.Server, key string) (owner string) {
	n.t.Helper()
	valkeytest.Until(n.t, func() error {
		owner = n.owner(key)
		if there := s.Get(assignmentOf(key)); there != owner {
			return fmt.Errorf("%s takes %s for the owner of %s, and to Valkey it is %q", n.Roster().Self.ID, owner, key, there)
		}
		return nil
	})
	return owner
}

// assignmentOf returns the Valkey key that stores the owner of a routing key.
func assignmentOf(key string) string {
	hash := sha256.Sum256([]byte(key))
	return "aqueduct:assignment:" + hex.EncodeToString(hash[:])
}
