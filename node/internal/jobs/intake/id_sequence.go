package intake

import (
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// counterBits is how many of an ID's random bits count the jobs of one millisecond.
	counterBits = 12
	// maxLead is how far the IDs may be ahead of the clock, in ms. After a larger step back, they follow the clock.
	maxLead = 1000
)

// idSequence makes a node's job IDs increase within a millisecond too. The stores break ties by ID, so jobs with one due time then
// run in the order of their acceptance. It is safe for concurrent use.
type idSequence struct {
	last atomic.Int64 // Unix ms, followed by counterBits of counter
}

// next returns an ID of ids that is greater than the earlier ones. A counter that overflows continues in the next millisecond.
func (s *idSequence) next(ids job.IDs, now time.Time) (job.ID, error) {
	n := s.advance(now.UnixMilli())
	id, err := ids.New(time.UnixMilli(n >> counterBits))
	if err != nil {
		return id, err
	}
	id[9], id[10] = byte(n>>4), byte(n<<4)|id[10]&0x0f //nolint:gosec // the counter replaces the first of the random bits
	return id, nil
}

func (s *idSequence) advance(ms int64) int64 {
	for {
		last, next := s.last.Load(), ms<<counterBits
		if last>>counterBits <= ms+maxLead {
			next = max(next, last+1)
		}
		if s.last.CompareAndSwap(last, next) {
			return next
		}
	}
}
