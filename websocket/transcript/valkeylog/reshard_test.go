package valkeylog

import (
	"errors"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/valkey/slottest"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

func TestTranscriptSurvivesAReshard(t *testing.T) {
	for name, keys := range map[string][]string{"plain": nil, "encrypted": {newKey}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			shards := slottest.Start(t)
			s := startWith(t, shards.Source.URL(), lasting, keys...)
			before := mustAppend(t, s, "s", batch(command("c", "queued")))

			finish := shards.BeginMove(streamOfS)
			errs := make(chan error)
			go func() { _, err := s.Open(t.Context(), "s"); errs <- err }()
			go func() { _, err := s.Read(t.Context(), "s", before.At(0), 10); errs <- err }()
			go func() { _, err := s.Append(t.Context(), "s", batch(event("e", "moving"))); errs <- err }()
			shards.AwaitRejection()
			for range 10 { // more than open the link's circuit breaker
				if _, err := s.attempt(t.Context(), call{script: s.stat, keys: s.keysOf(transcript.KeyOf("s"))}); !hasCode(err, "TRYAGAIN") {
					t.Fatalf("the error in the moving slot is %v", err)
				}
			}
			mustOpen(t, s, "in another slot")
			finish()

			if err := errors.Join(<-errs, <-errs, <-errs); err != nil {
				t.Fatal(err)
			}
			if r := mustAppend(t, s, "s", claim()); r.At(r.Newest) != before.At(2) || len(r.Claimed) != 1 {
				t.Errorf("the receipt is %+v", r)
			}
			if got := payloads(t, s, "s"); got != `"queued""moving"` {
				t.Errorf("the payloads are %s", got)
			}
		})
	}
}
