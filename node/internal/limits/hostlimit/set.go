package hostlimit

import (
	"runtime"
	"sync"
	"sync/atomic"
	"time"
	"weak"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
)

// Set holds the Limiter of each host, for as long as a sender refers to it. It is safe for concurrent use, and a nil
// Set has no Limiters.
type Set struct {
	settings func(host string) pace.Settings
	inLine   atomic.Int64 // the senders in the lines of all Limiters

	// mu guards limiters. It is held during calls of settings, so that the later of two concurrent changes wins.
	mu       sync.Mutex
	limiters map[string]weak.Pointer[Limiter]
}

// NewSet returns a Set that reads the settings of a host's target from the given function.
func NewSet(settings func(host string) pace.Settings) *Set {
	return &Set{settings: settings, limiters: map[string]weak.Pointer[Limiter]{}}
}

// For returns the Limiter of a host, which it creates if needed.
func (s *Set) For(host string) *Limiter {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.limiters[host].Value(); l != nil {
		return l
	}
	l := &Limiter{inLine: &s.inLine}
	l.configure(s.settings(host), time.Now())
	s.limiters[host] = weak.Make(l)
	runtime.AddCleanup(l, weakSet(weak.Make(s)).forget, host)
	return l
}

// weakSet does not keep a stopped node's Set alive, which would refer to the Limiter through its settings function.
type weakSet weak.Pointer[Set]

func (w weakSet) forget(host string) {
	s := weak.Pointer[Set](w).Value()
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.limiters[host].Value() == nil {
		delete(s.limiters, host)
	}
}

// Find returns the Limiter of a host that has a limit and a sender, or nil.
func (s *Set) Find(host string) *Limiter {
	if s == nil {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.limiters[host].Value(); l != nil && l.active.Load() {
		return l
	}
	return nil
}

// WaitingHosts returns the hosts at which a sender is in line.
func (s *Set) WaitingHosts() (hosts []string) {
	if s == nil || s.inLine.Load() == 0 {
		return nil
	}
	s.each(func(host string, l *Limiter) {
		if l.Usage().Waiting {
			hosts = append(hosts, host)
		}
	})
	return hosts
}

// ReconfigureAll reads the settings of all hosts again.
func (s *Set) ReconfigureAll() {
	if s != nil {
		s.each(func(host string, l *Limiter) { l.configure(s.settings(host), time.Now()) })
	}
}

func (s *Set) each(do func(host string, l *Limiter)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for host, p := range s.limiters {
		if l := p.Value(); l != nil {
			do(host, l)
		}
	}
}

// Reconfigure reads the settings of a host again.
func (s *Set) Reconfigure(host string) {
	if s == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if l := s.limiters[host].Value(); l != nil {
		l.configure(s.settings(host), time.Now())
	}
}
