package node

import (
	"bufio"
	"crypto/rand"
	"sync"
)

// bufferedRand reads crypto/rand in blocks. A read for each job ID is the deepest call of a submission, and would make the
// connection's stack grow again after every garbage collection.
type bufferedRand struct {
	mu     sync.Mutex
	source *bufio.Reader
}

func newBufferedRand() *bufferedRand { return &bufferedRand{source: bufio.NewReader(rand.Reader)} }

func (r *bufferedRand) Read(p []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.source.Read(p)
}
