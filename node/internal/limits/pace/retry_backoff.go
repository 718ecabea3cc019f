package pace

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
)

// MinBackoff is the shortest delay before a retry, unless the target asks for an immediate one.
const MinBackoff = time.Second

// Backoff returns the exponential back-off delay after a failure: 1, 2, 4, 8 s and so on up to limit, plus up to 10 % of
// jitter. before is the number of earlier failures. draw is a random number from 0 to 1 that scales the jitter.
func Backoff(before int, limit time.Duration, draw float64) time.Duration {
	return backoff.Jitter(backoff.Delay(before, MinBackoff, max(limit, 0)), draw)
}
