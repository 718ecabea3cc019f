// Package port allocates loopback addresses for subprocesses under test. A restarted subprocess must be able to bind its port again.
// The ports therefore lie below the kernel's ephemeral range, and processes that use this package allocate from disjoint blocks.
package port

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
)

const (
	first = 18000
	last  = 30000 // Linux's ephemeral ports start at 32768
	// blockSize is the number of consecutive ports that a process reserves at a time. The process listens on a block's first port
	// until it exits, which keeps other processes out of the block.
	blockSize = 50
)

// allocator is global, because blocks are reserved for the whole process.
var allocator = struct {
	mu   sync.Mutex // guards all below
	next int        // the next port to try, as an offset from first
	held map[int]net.Listener
}{next: blockSize * rand.IntN((last-first)/blockSize), held: make(map[int]net.Listener)}

// Take returns a loopback host:port that is free for TCP and UDP. It repeats a port only after cycling through the whole range.
func Take() (string, error) {
	allocator.mu.Lock()
	defer allocator.mu.Unlock()
	for range last - first {
		n := allocator.next
		allocator.next = (n + 1) % (last - first)
		if n%blockSize != 0 && reserveBlock(n-n%blockSize) && free(address(n)) {
			return address(n), nil
		}
	}
	return "", errors.New("no free port")
}

// reserveBlock reserves the block at offset n if possible, and reports whether this process holds it. The caller must hold
// allocator.mu.
func reserveBlock(n int) bool {
	if allocator.held[n] != nil {
		return true
	}
	l, err := net.Listen("tcp", address(n))
	if err == nil {
		allocator.held[n] = l
	}
	return err == nil
}

func address(n int) string { return fmt.Sprintf("127.0.0.1:%d", first+n) }

// Pair returns two addresses from Take.
func Pair() (one, two string, err error) {
	if one, err = Take(); err == nil {
		two, err = Take()
	}
	return one, two, err
}

func free(addr string) bool {
	stream, err := net.Listen("tcp", addr)
	if err != nil {
		return false
	}
	defer stream.Close()
	packet, err := net.ListenPacket("udp", addr)
	if err != nil {
		return false
	}
	return packet.Close() == nil
}
