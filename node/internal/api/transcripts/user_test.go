package transcripts

import (
	"context"
	"slices"
	"strconv"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// manySessions has Ada's sessions. Unless it is sorted, it lists them backwards, with numbers as its cursors.
type manySessions struct {
	transcript.Catalog
	total, listed int
	sorted        bool
}

func numberedKey(n int) transcript.Key { return transcript.Key{byte(n >> 8), byte(n)} }

func (c *manySessions) ListUser(_ context.Context, _, cursor string, limit int) ([]transcript.Summary, string, error) {
	from, _ := strconv.Atoi(cursor)
	if key, err := transcript.ParseKey(cursor); err == nil {
		from = int(key[0])<<8 + int(key[1]) + 1
	}
	var page []transcript.Summary
	for i := from; i < min(from+limit, c.total); i++ {
		s := transcript.Summary{Key: numberedKey(i), Session: sitesession.Address{User: "ada", Name: "chat"}.ID()}
		if !c.sorted {
			s.Key = numberedKey(c.total - 1 - i)
		}
		page = append(page, s)
	}
	c.listed += len(page)
	switch {
	case from+limit >= c.total:
		return page, "", nil
	case c.sorted:
		return page, page[limit-1].Key.String(), nil
	}
	return page, strconv.Itoa(from + limit), nil
}

func TestPageOfAUserReadsOnlyNearbySessions(t *testing.T) {
	for _, sorted := range []bool{true, false} {
		c := &manySessions{total: 10*maxSessions + 7, sorted: sorted}
		rd := &Reader{Catalog: c, Fleet: new(fanout.Peers)}
		read := rd.userPage(userRequest{User: "ada", Scope: fanout.Node})
		var keys []string
		for cursor, first := "", true; first || cursor != ""; first = false {
			c.listed = 0
			page, err := read(t.Context(), cursor, maxSessions)
			if err != nil || sorted && c.listed > 3*maxSessions {
				t.Fatalf("a page has read %d sessions (%v), want at most %d", c.listed, err, 3*maxSessions)
			}
			for _, s := range page.Sessions {
				keys = append(keys, s.Key)
			}
			cursor = page.NextCursor
		}
		if got := len(keys); got != c.total || !slices.IsSorted(keys) || len(slices.Compact(keys)) != got {
			t.Errorf("sorted %t: got %d sessions, want %d distinct ones in order", sorted, got, c.total)
		}
	}
}
