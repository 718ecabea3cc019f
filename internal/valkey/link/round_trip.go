package link

import (
	"cmp"
	"time"
)

// roundTrips is how many round trips Config.AddRoundTrips allows. A script that the server lacks takes two.
const roundTrips = 3

// callTimeout returns how long a caller waits.
func (l *Link) callTimeout() time.Duration {
	if !l.addRoundTrips {
		return l.timeout
	}
	return min(l.timeout+roundTrips*time.Duration(l.roundTrip.Load()).Round(time.Millisecond), l.limit)
}

// measure adds a successful call to the moving average, even if its caller has timed out. Of concurrent samples, one may be lost.
func (l *Link) measure(sent time.Time, err error) {
	if err == nil {
		sample := int64(time.Since(sent))
		l.roundTrip.Store((cmp.Or(l.roundTrip.Load(), sample) + sample) / 2)
	}
}
