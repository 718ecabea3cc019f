package valkeylog

import (
	"errors"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/internal/valkey/slottest"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

func TestDeadShardFailsOnlyItsOwnSessions(t *testing.T) {
	shards := slottest.Start(t)
	shards.Source.Do("CONFIG", "SET", "cluster-require-full-coverage", "no")
	shards.BeginMove(streamOfS)()
	s := startWith(t, shards.Source.URL(), lasting)
	mustOpen(t, s, "s")
	valkeytest.Until(t, func() error {
		if s.ShardOf("s") == s.ShardOf("healthy") {
			return errors.New("the sessions are on one shard")
		}
		return nil
	})
	if s.ShardOf("healthy") != s.ShardOf("also healthy") {
		t.Error("two sessions of one shard have different numbers")
	}

	shards.Target.Kill()
	stat := call{script: s.stat, keys: s.keysOf(transcript.KeyOf("s"))}
	valkeytest.Until(t, func() error {
		if _, err := s.attempt(t.Context(), stat); !errors.Is(err, link.ErrDown) {
			return errors.New("the shard's circuit breaker is closed")
		}
		return nil
	})
	for range 20 {
		_, _ = s.attempt(t.Context(), stat)
		if _, err := s.attempt(t.Context(), call{script: s.stat, keys: s.keysOf(transcript.KeyOf("healthy"))}); err != nil {
			t.Fatal(err)
		}
	}
	woken := make(chan struct{}, 1)
	defer s.Watch("healthy", "reader", func() { chans.Notify(woken) })()
	<-woken // by the subscription
	mustAppend(t, s, "healthy", batch(event("e", "text")))
	<-woken
}
