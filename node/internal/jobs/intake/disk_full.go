package intake

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// diskFullRetryAfter is the Retry-After of the first rejection for a full disk, and diskFullRetryAfterMax is its cap.
const (
	diskFullRetryAfter    = 5 * time.Second
	diskFullRetryAfterMax = time.Minute
)

// diskFullBackoff doubles the Retry-After with each consecutive rejection for a full disk.
type diskFullBackoff struct{ rejections atomic.Int64 }

// toFault converts the error of a failed insert to a fault. If the disk is full, it advances the back-off.
func (f *diskFullBackoff) toFault(err error) error {
	if !errors.Is(err, store.ErrFull) {
		return storeFault(err)
	}
	earlier := f.rejections.Add(1) - 1
	return diskFull(err, backoff.Delay(int(earlier), diskFullRetryAfter, diskFullRetryAfterMax))
}

// reset restarts the back-off after a job was stored.
func (f *diskFullBackoff) reset() {
	if f.rejections.Load() != 0 {
		f.rejections.Store(0)
	}
}

// diskFull returns the fault for a full disk. It reports no limit or current value, because any remaining space is reserved for
// accepted jobs.
func diskFull(err error, wait time.Duration) error {
	return &fault.Error{
		Kind: fault.Unavailable, Detail: "the disk is full", RetryAfter: wait, Err: err, Limit: &fault.Limit{Reason: "disk_full"},
	}
}
