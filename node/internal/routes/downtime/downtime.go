// Package downtime predicts how long a node's next restart takes, from its latest ones.
//
// An SDK waits for the Retry-After of a stopping node, and then gives up on a closed port within a second. No fixed value suits both
// a process that restarts in 3 s and a pod that is replaced in 30.
package downtime

import (
	"encoding/json"
	"errors"
	"slices"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/disk/private"
)

const (
	// Unknown is the prediction for an existing deployment without a History.
	Unknown = 30 * time.Second
	// longest limits the prediction, because some SDKs ignore a Retry-After of a minute. A longer stop is not a restart.
	longest = 59 * time.Second
	// remembered is the number of restarts that count. A quick one for a new setting says little about the next for a new image.
	remembered = 3
)

// History is what a node stores about its restarts.
type History struct {
	// StoppedAt is the end of the latest shutdown. It is zero while the node runs, and after a crash.
	StoppedAt time.Time `json:"stopped_at,omitzero"`
	// Restarts holds the latest times from a stop until the node served again, oldest first.
	Restarts []time.Duration `json:"restarts_ns,omitempty"`
}

// Started records that the node serves again.
func (h *History) Started(now time.Time) {
	if took := now.Sub(h.StoppedAt); took >= 0 && took <= longest {
		h.Restarts = append(h.Restarts, took)
		h.Restarts = h.Restarts[max(len(h.Restarts)-remembered, 0):]
	}
	h.StoppedAt = time.Time{}
}

// Predict returns the longest of the latest restarts plus a half, or 0 if there was none.
func (h *History) Predict() time.Duration {
	if len(h.Restarts) == 0 {
		return 0
	}
	return min(slices.Max(h.Restarts)*3/2, longest)
}

// Read returns the History in a file.
func Read(fs vfs.FS, path string) (h History, err error) {
	f, err := fs.Open(path)
	if err != nil {
		return h, err
	}
	defer f.Close()
	err = json.NewDecoder(f).Decode(&h)
	return h, err
}

// Write stores h without a sync, because a node that cannot read it assumes a slow restart.
func (h *History) Write(fs vfs.FS, path string) error {
	f, err := private.FS(fs).Create(path, vfs.WriteCategoryUnspecified)
	if err != nil {
		return err
	}
	return errors.Join(json.NewEncoder(f).Encode(h), f.Close())
}
