// Package knownhosts remembers the targets and receivers that have responded to any node of a fleet. Work waits out the outage of such a
// host, even after a restart or a move, whereas a mistyped URL fails quickly.
package knownhosts

import (
	"maps"
	"sync"
	"time"

	"github.com/cespare/xxhash/v2"
)

const (
	// keptDays covers a weekly job.
	keptDays = 8
	// maxHosts bounds the records in the table. A further host is known only to the queue that has sent to it.
	maxHosts = 16_384
)

// days maps the xxHash of a target to the Unix day of its last response.
type days map[uint64]int64

func today() int64 { return time.Now().Unix() / (24 * 60 * 60) }

func expired(day int64) bool { return today()-day > keptDays }

// Set holds the hosts. The zero Set is empty. It is safe for concurrent use.
type Set struct {
	mu       sync.Mutex // guards the fields below
	hosts    days
	unshared days // what Add has changed, and the table lacks
	prunedOn int64
}

// Add records that a target, such as "https://api.example.com", has responded. A queue calls it with its locks held, so
// it leaves the write to the table to Flush.
func (s *Set) Add(target string) {
	host, day := xxhash.Sum64String(target), today()
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.set(host, day) {
		s.unshared[host] = day
	}
}

// Has reports whether a target has responded within keptDays.
func (s *Set) Has(target string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !expired(s.hosts[xxhash.Sum64String(target)])
}

// set reports whether it has raised a host's day. The caller holds s.mu.
func (s *Set) set(host uint64, day int64) bool {
	if s.hosts == nil {
		s.hosts, s.unshared = make(days), make(days)
	}
	if s.prunedOn != today() {
		s.prunedOn = today()
		maps.DeleteFunc(s.hosts, func(_ uint64, day int64) bool { return expired(day) })
	}
	old, known := s.hosts[host]
	if day <= old || (!known && len(s.hosts) >= maxHosts) {
		return false
	}
	s.hosts[host] = day
	return true
}
