package node

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/admit"
)

// The store's cache is capped by the memory limit. A limit that is too low for an idle node causes a warning.
func TestLowMemoryLimitShrinksTheCacheAndWarns(t *testing.T) {
	for limit, want := range map[AutoInt]struct {
		cache int64
		warns bool
	}{
		0: {24, false}, 1000: {24, false}, 88: {22, false}, 80: {20, false}, 60: {15, true},
	} {
		var log bytes.Buffer
		cfg := mustConfig(t)
		cfg.MemoryLimitMB = limit
		n, err := New(cfg, Deps{Logger: slog.New(slog.NewTextHandler(&log, nil))})
		if err != nil {
			t.Fatal(err)
		}
		instanceOf(n).warnIfLowMemory()
		if cache, warns := instanceOf(n).cacheBytes()/admit.MB, strings.Contains(log.String(), "memory limit"); cache != want.cache || warns != want.warns {
			t.Errorf("limit %d: %d MB of cache, log %q", limit, cache, log.String())
		}
	}
}

// The descriptor limit caps the idle connections, and a low limit causes a warning.
func TestDescriptorLimitCapsIdleConnections(t *testing.T) {
	for _, test := range []struct {
		limit uint64
		idle  int
		warns bool
	}{
		{0, 0, false}, {1, 1, true}, {90, 5, true}, {4095, 255, true}, {4096, 256, false}, {1 << 63, 1<<31 - 1, false},
	} {
		var log bytes.Buffer
		n, err := New(mustConfig(t), Deps{Logger: slog.New(slog.NewTextHandler(&log, nil)), Descriptors: test.limit})
		if err != nil {
			t.Fatal(err)
		}
		instanceOf(n).warnIfFewDescriptors()
		if warns := strings.Contains(log.String(), "ulimit"); warns != test.warns || instanceOf(n).idleConns() != test.idle {
			t.Errorf("limit %d: %d idle connections, log %q", test.limit, instanceOf(n).idleConns(), log.String())
		}
	}
}
