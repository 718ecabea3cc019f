package replication_test

import (
	"context"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/revocation"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
)

// oneWrite ends KeepCopy after its first write.
type oneWrite struct {
	*replication.Valkey
	stop func()
}

func (c oneWrite) WriteUsers(ctx context.Context, users []byte, ttl time.Duration) error {
	defer c.stop()
	return c.Valkey.WriteUsers(ctx, users, ttl)
}

func usersOfAnEmptyDisk(ctx context.Context) *revocation.List {
	table, _ := fleetstate.Open(ctx, fleetstate.Config{}) // only a store can fail them
	users, _ := revocation.Open(ctx, table)
	return users
}

func TestNodeOnAnEmptyDiskRevokesOnlyItsOwnEarlierUsers(t *testing.T) {
	w := newWorld(t)
	for i, start := range []struct {
		node, user string
		revokesBob bool
	}{{"a", "bob", false}, {"b", "ada", false}, {"a", "ada", true}, {"a", "ada", true}, {"a", "bob", false}} {
		r, err := replication.NewValkey(
			replication.Config{NodeID: start.node, Logger: slog.New(slog.DiscardHandler)},
			replication.ValkeyConfig{Target: link.Target{URL: w.URL()}, Group: "default"})
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := context.WithCancel(t.Context())
		users := usersOfAnEmptyDisk(ctx)
		users.SetUsers(map[string]bool{start.user: true}, time.Now())
		users.KeepCopy(ctx, oneWrite{r, stop})
		r.Close()
		if got := users.EndsCall("bob", 1); got != start.revokesBob {
			t.Errorf("start %d, %+v: got %t", i, start, got)
		}
	}
}

func TestUndecryptableUsersAreAnError(t *testing.T) {
	w, log := newWorld(t), new(logBuffer)
	withKey := func(letter string) *replication.Valkey {
		r, err := replication.NewValkey(
			replication.Config{NodeID: "a", Keys: []string{strings.Repeat(letter, 32)}, Logger: slog.New(slog.NewTextHandler(log, nil))},
			replication.ValkeyConfig{Target: link.Target{URL: w.URL()}, Group: "default"})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(r.Close)
		return r
	}
	if err := withKey("a").WriteUsers(t.Context(), []byte("users"), time.Hour); err != nil {
		t.Fatal(err)
	}
	if _, err := withKey("b").ReadUsers(t.Context()); err == nil || !log.has(prefix+"users:a") {
		t.Errorf("got %v, want an error and a log line with the Valkey key", err)
	}
}
