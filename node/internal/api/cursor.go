package api

import (
	"encoding/base64"
	"errors"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// A cursor encodes a version byte and the ID of the last job that a page examined. Cursors are opaque to clients: the format
// may change, and a cursor of another version is rejected.
const cursorVersion = 1

var errCursor = errors.New("not a cursor of this node")

func cursorOf(last job.ID) string {
	return base64.RawURLEncoding.EncodeToString(append([]byte{cursorVersion}, last[:]...))
}

func parseCursor(s string) (job.ID, error) {
	raw, err := base64.RawURLEncoding.Strict().DecodeString(s)
	if err != nil || len(raw) != 1+len(job.ID{}) || raw[0] != cursorVersion {
		return job.ID{}, errCursor
	}
	id := job.ID(raw[1:])
	// The decoder skips line breaks, so re-encode to accept only the canonical form.
	if id.IsZero() || cursorOf(id) != s {
		return job.ID{}, errCursor
	}
	return id, nil
}
