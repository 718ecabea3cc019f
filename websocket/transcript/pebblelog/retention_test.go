package pebblelog

import (
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/websocket/internal/transcripttest"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

func TestMaxBytes(t *testing.T) {
	transcripttest.RunMaxBytes(t, func(t *testing.T, r transcript.Retention) transcript.Store {
		s, _ := start(t, Config{FS: vfs.NewMem(), Retention: r})
		return s
	})
}
