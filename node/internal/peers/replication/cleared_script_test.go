package replication

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
)

func TestNodeIsNotClearedWhileItsWorkMayBeOnlyInValkey(t *testing.T) {
	server := valkeytest.Start(t)
	r, err := NewValkey(Config{NodeID: "a", Logger: slog.New(slog.DiscardHandler)},
		ValkeyConfig{Target: link.Target{URL: server.URL()}, Group: "g"})
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	for change, want := range map[string]int{
		"ZADD held:b 99 finished": 1,
		"ZREM nodes b":            1,
		"ZADD held:b 0 backlog":   0,
		"ZADD inbox:b 0 unread":   0,
		"ZADD inbox:a 0 moved":    0,
		"HSET lease:b token next": 0,
		"ZADD nodes 4 b":          0,
		"DEL lease:a":             0,
	} {
		server.Do("FLUSHALL")
		for _, command := range []string{"ZADD nodes 9 a 5 b", "HSET lease:a token own", change} {
			args := strings.Fields(command)
			args[1] = r.prefix + args[1]
			server.Do(args...)
		}
		if got, err := r.count(t.Context(), r.scripts.cleared, "b", "5"); got != want || err != nil {
			t.Errorf("after %s: got %d and %v, want %d", change, got, err, want)
		}
	}
}
