package payload

import (
	"os"
	"sync/atomic"
)

// Spilled is a body in a temporary file. The Holder and the caller of Hold share it, so that a call can move to another node after
// its job was discarded.
type Spilled struct {
	file   *os.File
	size   int64
	onDisk *atomic.Int64 // the Holder's total
	closed atomic.Bool   // by one of its two users
}

// Size returns the length of the body.
func (s *Spilled) Size() int64 { return s.size }

// Bytes reads the body into memory.
func (s *Spilled) Bytes() ([]byte, error) {
	body := make([]byte, s.size)
	_, err := s.file.ReadAt(body, 0)
	return body, err
}

// Close deletes the file once both users have called it. s may be nil.
func (s *Spilled) Close() {
	if s != nil && s.closed.Swap(true) {
		_ = s.file.Close() // the data is not needed any more
		s.onDisk.Add(-s.size)
	}
}
