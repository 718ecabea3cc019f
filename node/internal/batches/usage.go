package batches

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/node/internal/batches/space"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// usageAge is how long a count of the stored objects is used. Only the writes of other nodes and expiry outdate it unnoticed.
	usageAge = 5 * time.Second
	// readingsAge is how old the size of the store may be in Config.Space.
	readingsAge = 500 * time.Millisecond
	// lineJobBytes is about what the job of a line takes besides the bodies of its request and its response.
	lineJobBytes = 1 << 10
)

// usage is the space that files and batches take. It is counted from their headers, so a restart or a handoff loses nothing.
type usage struct {
	space.Ledger

	mu       sync.Mutex    // guards the fields below
	due      time.Time     // when the count is outdated
	counting chan struct{} // closed when the count in progress has ended; nil without one
	counted  bool          // a count has ended
}

// expire outdates the count, including one in progress.
func (u *usage) expire() {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.due = time.Time{}
}

// refreshUsage starts a count if the last one is outdated. It waits for the count if wait is set, or if it is the first.
func (s *Service) refreshUsage(ctx context.Context, wait bool) {
	u := &s.usage
	u.mu.Lock()
	if u.counting == nil && !time.Now().Before(u.due) {
		u.counting, u.due = make(chan struct{}), time.Now().Add(usageAge)
		go s.countUsage()
	}
	counting, wait := u.counting, wait || !u.counted
	u.mu.Unlock()
	if wait && counting != nil {
		chans.Await(ctx, counting)
	}
}

// countUsage updates the ledger from the headers of all nodes. After an error, the previous count stays.
func (s *Service) countUsage() {
	u := &s.usage
	version := u.Version()
	if c, err := s.readCatalog(s.driving); err == nil {
		u.Replace(c.sizes(), version, c.partial == nil)
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	close(u.counting)
	u.counting, u.counted = nil, true
}

// sizes returns the objects whose data is still needed.
func (c *catalog) sizes() (list []space.Object) {
	gone := make(map[string]bool)
	for _, o := range c.gone() {
		gone[o.ID] = true
	}
	for id, o := range c.objects {
		if gone[id] {
			continue
		}
		size := space.Object{ID: id, User: o.Owner.User, Bytes: o.Content.Bytes, Local: c.local[id], Growing: !o.ended()}
		if IsBatchID(id) {
			size.Bytes = o.batchBytes(!gone[o.resultFileID(outputSuffix)], !gone[o.resultFileID(errorsSuffix)])
		}
		list = append(list, size)
	}
	return list
}

// batchBytes returns the size of a batch's jobs, given which of its result files exist. A running batch counts all its requests.
func (o *object) batchBytes(hasOutput, hasErrors bool) (bytes int64) {
	if !o.ended() {
		return o.requestBytes(o.Lines) + o.OutputBytes + o.ErrorBytes
	}
	if hasOutput {
		bytes += o.requestBytes(o.Completed) + o.OutputBytes
	}
	if hasErrors {
		bytes += o.requestBytes(o.Next-o.Completed) + o.ErrorBytes
	}
	return bytes
}

// requestBytes estimates what the jobs of so many lines take without their responses.
func (h *header) requestBytes(lines int) int64 {
	return int64(lines) * (h.Content.Bytes/int64(max(h.Lines, 1)) + lineJobBytes)
}

// countStored adds the result of a line that has finished on this node to the ledger. The next count finds the failed ones.
func (s *Service) countStored(line job.Snapshot) {
	if q, r := &line.Job.Request, line.State.Result; succeeded(line.State) {
		markMeasured := s.usage.AddResult(q.BatchLine.Batch, q.UserID, max(r.Length, int64(len(r.Body))))
		time.AfterFunc(readingsAge, markMeasured)
	}
}

// hasSpace reports whether a user may store more.
func (s *Service) hasSpace(ctx context.Context, user string) bool {
	s.refreshUsage(ctx, false)
	return s.usage.Check(s.Space(), user, 0) == nil
}

// CheckUpload returns the fault that an upload of the given size would get, before any of it is written.
func (s *Service) CheckUpload(ctx context.Context, owner Owner, bytes int64) error {
	s.refreshUsage(ctx, true)
	return s.usage.Check(s.Space(), owner.User, bytes)
}

// CheckVolume returns a fault unless the node's volume has room for so many bytes of a temporary file.
func (s *Service) CheckVolume(bytes int64) error { return s.Space().CheckVolume(bytes) }

// storeFault returns the fault for a write that has found the disk full, and any other error unchanged.
func (s *Service) storeFault(err error) error {
	if errors.Is(err, store.ErrFull) {
		return s.Space().DiskFull()
	}
	return err
}
