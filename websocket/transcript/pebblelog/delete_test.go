package pebblelog

import (
	"errors"
	"strconv"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
	"github.com/aquifer-fleet/aquifer/websocket/transcript/transcriptmove"
)

func TestMoveDoesNotUndoADeletion(t *testing.T) {
	from, _ := start(t, Config{FS: vfs.NewMem(), Retention: lasting})
	to, _ := start(t, Config{FS: vfs.NewMem(), Retention: lasting})
	mustAdd(t, from, "s", "1")
	key, part := transcript.KeyOf("s"), offerAll(t, from, "b")[0]
	if err := from.Delete(t.Context(), key); !errors.Is(err, transcriptmove.ErrMoving) {
		t.Errorf("deleting an offered transcript returned %v", err)
	}
	wantStored(t, to, part, true, true)
	if err := to.Delete(t.Context(), key); err != nil {
		t.Fatal(err)
	}
	wantStored(t, to, part, true, true)
	if found, err := to.Stat(t.Context(), key); err != nil || found.Epoch != 0 {
		t.Errorf("after a repeated offer, Stat returned %+v and %v", found, err)
	}
}

func TestOnlyALargeTranscriptLeavesARangeTombstone(t *testing.T) {
	for entries, want := range map[int]int{3: 0, smallKeys: 1} {
		s, _ := start(t, Config{FS: vfs.NewMem(), Retention: lasting})
		for i := range entries {
			mustAdd(t, s, "s", strconv.Itoa(i))
		}
		ranges, left := 0, 0
		_, err := callKey(t.Context(), s, sessionKey(transcript.KeyOf("s")), func(x *txn, key sessionKey) (int, error) {
			err := x.remove(key, head{})
			for writes := x.batch.Reader(); len(writes) > 0; {
				if kind, _, _, _, _ := writes.Next(); kind == pebble.InternalKeyKindRangeDelete {
					ranges++
				}
			}
			return 0, errors.Join(err, x.scan(key.prefix(0), key.prefix(0xff), func(_, _ []byte) (bool, error) {
				left++
				return true, nil
			}))
		})
		if err != nil || ranges != want || left > 0 {
			t.Errorf("%d entries: got %d range tombstones and %d keys (%v), want %d and 0",
				entries, ranges, left, err, want)
		}
	}
}
