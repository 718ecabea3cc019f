package sites

import (
	"context"
	"slices"
	"sync"
)

// pool is a semaphore that serves its callers in their order of arrival, except that every nth passes those that wait.
type pool struct {
	nth int // 0 is none

	mu             sync.Mutex
	free, arrivals int
	waiting        []chan struct{}
}

// with runs f while it holds a slot, unless ctx ends first.
func (p *pool) with(ctx context.Context, f func()) {
	granted := p.join()
	defer p.leave(granted)
	select {
	case <-granted:
		f()
	case <-ctx.Done():
	}
}

func (p *pool) join() (granted chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	granted = make(chan struct{})
	switch p.arrivals++; {
	case p.free > 0:
		p.free--
		close(granted)
	case p.nth > 0 && p.arrivals%p.nth == 0:
		p.waiting = slices.Insert(p.waiting, 0, granted)
	default:
		p.waiting = append(p.waiting, granted)
	}
	return granted
}

func (p *pool) leave(granted chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch at := slices.Index(p.waiting, granted); {
	case at >= 0:
		p.waiting = slices.Delete(p.waiting, at, at+1)
	case len(p.waiting) > 0:
		close(p.waiting[0])
		p.waiting = p.waiting[1:]
	default:
		p.free++
	}
}
