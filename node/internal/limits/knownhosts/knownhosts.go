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
	// maxHosts bounds the stored value and a message to 200 KB. A further host is known only to the queue that has sent to it.
	maxHosts = 16_384
)

// days maps the xxHash of a target to the Unix day of its last response. It is stored and sent as CBOR.
type days map[uint64]int64

func today() int64 { return time.Now().Unix() / (24 * 60 * 60) }

func expired(day int64) bool { return today()-day > keptDays }

type entry struct{ day, version int64 }

// Set holds the hosts. The zero Set is empty. It is safe for concurrent use.
type Set struct {
	mu       sync.Mutex // guards the fields below
	hosts    map[uint64]entry
	version  int64 // counts the changes
	prunedOn int64
}

// Add records that a target, such as "https://api.example.com", has responded.
func (s *Set) Add(target string) { s.merge(days{xxhash.Sum64String(target): today()}) }

// Has reports whether a target has responded within keptDays.
func (s *Set) Has(target string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !expired(s.hosts[xxhash.Sum64String(target)].day)
}

func (s *Set) merge(others days) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.hosts == nil {
		s.hosts = make(map[uint64]entry)
	}
	if s.prunedOn != today() {
		s.prunedOn = today()
		maps.DeleteFunc(s.hosts, func(_ uint64, e entry) bool { return expired(e.day) })
	}
	for host, day := range others {
		if old, ok := s.hosts[host]; day > old.day && !expired(day) && (ok || len(s.hosts) < maxHosts) {
			s.version++
			s.hosts[host] = entry{day, s.version}
		}
	}
}

// since returns the hosts that have changed after a version, and the current version.
func (s *Set) since(version int64) (days, int64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if version == s.version {
		return nil, version
	}
	changed := make(days)
	for host, e := range s.hosts {
		if e.version > version {
			changed[host] = e.day
		}
	}
	return changed, s.version
}
