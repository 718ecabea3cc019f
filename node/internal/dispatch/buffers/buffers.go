// Package buffers pools the buffers through which responses pass. A buffer is an ordinary slice with one owner, who may free it once
// nothing else refers to its bytes. When in doubt, leave it to the garbage collector.
package buffers

import (
	"math/bits"
	"sync"
)

// A pooled buffer has a power of two of bytes and one more, which shows whether a body goes on. Smaller ones are cheap to allocate.
const minShift, maxShift = 12, 16

// Small is the size up to which buffers are not pooled.
const Small = 1 << (minShift - 1)

var pools [maxShift + 1]sync.Pool // of *[]byte, by shift

// Get returns an empty buffer with room for n bytes.
func Get(n int) []byte {
	if !isPooled(n) {
		return make([]byte, 0, n)
	}
	shift := shiftOf(n)
	if b, ok := pools[shift].Get().(*[]byte); ok {
		return *b
	}
	return make([]byte, 0, 1<<shift+1)
}

// Append is append, but frees b if it outgrows it.
func Append(b, p []byte) []byte {
	if n := len(b) + len(p); n > cap(b) && isPooled(n) {
		defer Free(b)
		b = append(Get(n), b...)
	}
	return append(b, p...)
}

// Free takes a buffer back. It returns an empty one for further use, which is b if that is small, and otherwise nil.
func Free(b []byte) []byte {
	n := cap(b)
	if n <= Small {
		return b[:0]
	}
	if isPooled(n) && n == 1<<shiftOf(n)+1 {
		pools[shiftOf(n)].Put(new(b[:0]))
	}
	return nil
}

func isPooled(n int) bool { return Small < n && n <= 1<<maxShift+1 }

func shiftOf(n int) int { return max(bits.Len(uint(n-2)), minShift) }
