package console

import (
	"context"
	"sync"
	"time"
)

// The history of the totals spans an hour, and takes less than 150 KB.
const (
	sampleInterval = 5 * time.Second
	maxSamples     = int(time.Hour/sampleInterval) + 1
)

// History samples the node's totals. It only reads counters, so it adds nothing to the path of a job.
type History[T any] struct {
	Read func() T

	mu      sync.Mutex // guards samples
	samples []T        // oldest first
}

// Run takes samples until ctx ends.
func (h *History[T]) Run(ctx context.Context) error {
	ticker := time.NewTicker(sampleInterval)
	defer ticker.Stop()
	for {
		h.sample()
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
	}
}

func (h *History[T]) sample() {
	s := h.Read()
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.samples) == maxSamples {
		h.samples = h.samples[1:]
	}
	h.samples = append(h.samples, s)
}

// All returns the samples, oldest first.
func (h *History[T]) All() []T {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]T{}, h.samples...)
}
