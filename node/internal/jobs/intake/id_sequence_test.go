package intake

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestIDsIncreaseUntilTheClockJumpsBack(t *testing.T) {
	var s idSequence
	ids, now, last := job.IDs{Rand: rand.Reader}, time.UnixMilli(1_800_000_000_000), ""
	for i := range 3 << counterBits { // the counter overflows, and callers read the clock out of order
		id, err := s.next(ids, now.Add(-time.Duration(i%2)*time.Millisecond))
		if err != nil || id.String() <= last {
			t.Fatalf("ID %d is %s after %s, error %v", i, id, last, err)
		}
		last = id.String()
	}
	earlier := now.Add(-time.Hour)
	if id, _ := s.next(ids, earlier); !id.Time().Equal(earlier) {
		t.Errorf("the ID has the time %v, want %v", id.Time(), earlier)
	}
}
