package results

import (
	"context"
	"crypto/rand"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
)

// markTTL is how long a marker outlives its process.
const markTTL = time.Hour

// marker is a counter that a process stores in Valkey to detect data loss. It increases with every check, so it also reveals that
// Valkey was restored from an older snapshot. The caller of Lost owns number.
type marker struct {
	name    string // unique to this process
	number  uint64 // the last value written; 0 before the first write
	written atomic.Bool
}

func newMarker(prefix string) marker { return marker{name: prefix + "mark:" + rand.Text()} }

// Lost reports whether Valkey needs a resync: it has lost data since the last call, or records were dropped from the full buffer.
// Dropped records are reported only once the buffer has space again. The first successful call always returns true. After an error
// the result is meaningless. Calls must not overlap, and more frequent calls detect a loss sooner.
func (r *Region) Lost(ctx context.Context) (bool, error) {
	m := &r.marker
	next := strconv.FormatUint(m.number+1, 10)
	found, err := link.Do(ctx, r.background, func(ctx context.Context, c valkey.Client) (string, error) {
		return stringOrEmpty(c.Do(ctx, c.B().Set().Key(m.name).Value(next).Get().Px(markTTL).Build()))
	})
	if err != nil {
		r.needsConnect.Store(true)
		r.health.checkFailed(time.Now())
		return false, err
	}
	r.health.checkPassed()
	m.written.Store(true)
	last := strconv.FormatUint(m.number, 10)
	m.number++
	gone := found != last && found != next // next is present if only the reply to the last write was lost
	if gone && m.number > 1 {
		r.health.dataLost(time.Now())
		r.losses.Add(1)
	}
	incomplete := r.waiting.halfEmpty() && r.needsResync.Swap(false)
	return gone || incomplete, nil
}

// Losses returns how many calls of Lost have found that Valkey lost data.
func (r *Region) Losses() int64 { return r.losses.Load() }
