package fleetjobs

import (
	"encoding/base64"
	"encoding/json/v2"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A cursor encodes a version byte and the ID of the last job that a page examined. Cursors are opaque to clients: the
// format may change, and a cursor of another version is rejected.
const cursorVersion = 1

// CursorOf returns the cursor of the page that follows a job, or "" for the zero ID.
func CursorOf(last job.ID) string {
	if last.IsZero() {
		return ""
	}
	return base64.RawURLEncoding.EncodeToString(append([]byte{cursorVersion}, last[:]...))
}

// parseCursor is the inverse of CursorOf.
func parseCursor(s string) (job.ID, error) {
	var id job.ID
	raw, _ := base64.RawURLEncoding.DecodeString(s) // the comparison below finds every error
	if len(raw) == 1+len(id) {
		id = job.ID(raw[1:])
	}
	if CursorOf(id) != s {
		return job.ID{}, invalidCursor(s)
	}
	return id, nil
}

func invalidCursor(s string) error {
	return fault.New(fault.Invalid, "cursor must be the next_cursor of an earlier page, got %q", s)
}

// fleetCursor is the position of a change with the scope Fleet.
type fleetCursor struct {
	// Regions has the cursor of each region that has further pages.
	Regions map[string]string
	// Pass counts the earlier passes. Moved is set if jobs have moved between regions during this one.
	Pass  int
	Moved bool
}

const fleetCursorPrefix = "fleet."

func (c fleetCursor) String() string {
	if len(c.Regions) == 0 {
		return ""
	}
	text, _ := json.Marshal(c, json.Deterministic(true)) // cannot fail for these types
	return fleetCursorPrefix + base64.RawURLEncoding.EncodeToString(text)
}

func parseFleetCursor(s string) (c fleetCursor, ok bool) {
	encoded, ok := strings.CutPrefix(s, fleetCursorPrefix)
	text, err := base64.RawURLEncoding.DecodeString(encoded)
	if !ok || err != nil {
		return c, false
	}
	err = json.Unmarshal(text, &c)
	return c, err == nil && len(c.Regions) > 0
}

// cursorAt returns the cursor of the page that starts with a job.
func cursorAt(id job.ID) job.ID {
	for i := len(id) - 1; i >= 0; i-- { // a cursor excludes its own ID, so add one
		id[i]++
		if id[i] != 0 {
			break
		}
	}
	return id
}
