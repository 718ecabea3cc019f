package budget

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const mb = 1 << 20

// source is only called with the pool's mutex held.
type source struct{ size, used, peak int64 }

func (s *source) Available() int64 { return s.size - s.used }

func (s *source) Charge(bytes int64) {
	s.used += bytes
	s.peak = max(s.peak, s.used)
}

func TestHalfReadMessagesDoNotWaitForEachOther(t *testing.T) {
	for _, size := range []int64{0, 12 * mb} {
		synctest.Test(t, func(t *testing.T) {
			s := &source{size: size}
			p, began := New(s), time.Now()
			var wg sync.WaitGroup
			for range 100 {
				wg.Go(func() {
					l := p.Lease()
					for bytes := int64(mb / 8); bytes <= mb; bytes *= 2 {
						l.Grow(nil, bytes)
						time.Sleep(time.Millisecond)
					}
					l.Set(mb)
					time.Sleep(time.Millisecond)
					l.Set(0)
				})
			}
			wg.Wait()
			if took := time.Since(began); took > 500*time.Millisecond || s.peak > size/2+mb || s.used != 0 {
				t.Errorf("the messages took %v and %+v", took, *s)
			}
		})
	}
}

func TestStalledPeersOnlyDelayOtherMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &source{size: 3 * mb}
		p, began := New(s), time.Now()
		unread, unfinished, next := p.Lease(), p.Lease(), p.Lease()
		unread.Set(2 * mb)
		unfinished.Grow(nil, mb)
		next.Grow(nil, mb)
		if took := time.Since(began); took != 2*stallPause || !p.Contended() {
			t.Errorf("two messages waited %v", took)
		}
		canceled, l := make(chan struct{}), p.Lease()
		close(canceled)
		if l.Grow(canceled, mb) {
			t.Error("a canceled message got memory")
		}
		for _, l := range []*Lease{&unread, &unfinished, &next, &l} {
			l.Set(0)
		}
		if s.used != 0 || p.growing != 0 || p.overdrafts != 0 || p.stall != nil {
			t.Errorf("%d bytes are left in %+v", s.used, p)
		}
	})
}
