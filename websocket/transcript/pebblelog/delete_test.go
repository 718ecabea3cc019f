package pebblelog

import (
	"errors"
	"testing"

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
