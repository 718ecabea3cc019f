package quota

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
)

func TestRejectionsPauseOtherSubjectsOnlyOnceTheySpread(t *testing.T) {
	for name, tt := range map[string]struct {
		rejected   []uint32
		own, other time.Duration
	}{
		"sporadic":       {[]uint32{1, 1}, 0, 0},
		"one subject":    {[]uint32{1, 1, 1}, time.Minute, 0},
		"two subjects":   {[]uint32{1, 2, 1, 2}, time.Minute, 0},
		"three subjects": {[]uint32{1, 1, 1, 2, 3}, time.Minute, time.Minute},
		"model calls":    {[]uint32{0, 0, 0}, time.Minute, time.Minute},
	} {
		var s State
		now := time.Unix(1, 0)
		for _, subject := range tt.rejected {
			ticket := &Ticket{ClientWaits: true, Subject: subject}
			s.Take(ticket, Ramp{}, now)
			s.Throttled(ticket, 429, ratelimit.Wait{Wait: time.Minute, OK: true}, Ramp{}, now)
			s.End(ticket)
		}
		own, other := s.Wait(&Demand{Subject: 1}, Ramp{}, now), s.Wait(&Demand{Subject: 9}, Ramp{}, now)
		if own != tt.own || other != tt.other {
			t.Errorf("%s: the subject waits for %v, and another for %v", name, own, other)
		}
	}
}
