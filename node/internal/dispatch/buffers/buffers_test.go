package buffers

import (
	"bytes"
	"testing"
)

func TestAppendKeepsTheBytesAtEveryBoundary(t *testing.T) {
	var got, want []byte
	for shift := range maxShift + 2 {
		for size := 1 << shift; size <= 1<<shift+2; size++ {
			if b := Get(size); len(b) != 0 || cap(b) < size {
				t.Fatalf("Get(%d) has the length %d and the capacity %d", size, len(b), cap(b))
			}
			more := bytes.Repeat([]byte{byte(size)}, max(size-len(want), 0))
			if got, want = Append(got, more), append(want, more...); !bytes.Equal(got, want) {
				t.Fatalf("the bytes differ at the size %d", size)
			}
		}
	}
}
