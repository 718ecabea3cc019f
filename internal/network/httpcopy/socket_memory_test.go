package httpcopy

import (
	"bytes"
	"testing"
)

type budget struct{ size, used, peak int64 }

func (b *budget) Available() int64 { return b.size - b.used }

func (b *budget) Charge(bytes int64) {
	b.used += bytes
	b.peak = max(b.peak, b.used)
}

func TestSocketBufferGrowsOnlyWithinItsBudget(t *testing.T) {
	data := bytes.Repeat([]byte("0123456789"), 20_000)
	for size, want := range map[int64]int64{0: 0, 64 << 10: 12 << 10, 1 << 20: 28 << 10} {
		b := &budget{size: size}
		var copied bytes.Buffer
		pump(&copied, bytes.NewReader(data), &SocketMemory{Budget: b})
		if !bytes.Equal(copied.Bytes(), data) || b.peak != want || b.used != 0 {
			t.Errorf("copied %d bytes with the budget %+v, want a peak of %d", copied.Len(), *b, want)
		}
	}
}
