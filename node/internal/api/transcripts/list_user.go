package transcripts

import (
	"context"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// withPrefix returns a pageFunc for the sessions whose IDs start with prefix, which are those of one user.
//
// It reads on until its page is full, because short pages and their cursors would reveal the sessions of other users.
func withPrefix(prefix string, read pageFunc) pageFunc {
	return func(ctx context.Context, cursor string, limit int) (sessionPage, error) {
		own := sessionPage{Sessions: []session{}, NextCursor: cursor}
		for step := maxSessions; len(own.Sessions) < limit; {
			page, err := read(ctx, own.NextCursor, step)
			if err != nil {
				return own, err
			}
			found := slices.DeleteFunc(page.Sessions, func(s session) bool { return !strings.HasPrefix(s.SessionID, prefix) })
			if room := limit - len(own.Sessions); len(found) > room && step > room { // not every store can resume within a page
				step = max(step/4, room)
				continue
			}
			own.Sessions, own.NextCursor = append(own.Sessions, found...), page.NextCursor
			own.Unreachable = append(own.Unreachable, page.Unreachable...)
			if own.NextCursor == "" {
				break
			}
		}
		if _, err := transcript.ParseKey(own.NextCursor); err == nil { // the key may be that of another user's session
			own.NextCursor = own.Sessions[len(own.Sessions)-1].Key
		}
		slices.Sort(own.Unreachable)
		own.Unreachable = slices.Compact(own.Unreachable)
		return own, nil
	}
}
