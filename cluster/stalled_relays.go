package cluster

import (
	"context"
	"errors"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/httpcopy"
)

// A member is hung if hungProbes probes in a row each time out after hungProbeTimeout. One is not enough: this node may
// have been paused itself.
const (
	hungProbes       = 2
	hungProbeTimeout = 5 * time.Second
)

var errHung = errors.New("the member has stopped responding")

// openRelay is a member's response that a client waits for, or that is being copied to it.
type openRelay struct {
	member Member
	cancel context.CancelCauseFunc
	stall  httpcopy.Stall
}

// openRelays is a set of relays. The zero value is empty, and it is safe for concurrent use.
type openRelays struct {
	mu  sync.Mutex // guards all
	all map[*openRelay]struct{}
}

// add watches a request to a member until the caller removes the relay.
func (s *openRelays) add(m Member, cancel context.CancelCauseFunc) *openRelay {
	r := &openRelay{member: m, cancel: cancel}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.all == nil {
		s.all = make(map[*openRelay]struct{})
	}
	s.all[r] = struct{}{}
	return r
}

func (s *openRelays) remove(r *openRelay) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.all, r)
}

// stalled returns the relays that have waited for d, by their member's address.
func (s *openRelays) stalled(d time.Duration) map[string][]*openRelay {
	s.mu.Lock()
	defer s.mu.Unlock()
	byAddress := make(map[string][]*openRelay)
	for r := range s.all {
		if r.stall.Exceeds(d) {
			byAddress[r.member.Address] = append(byAddress[r.member.Address], r)
		}
	}
	return byAddress
}

// abortHungRelays probes the members whose responses have stalled, and aborts those responses if the member is hung. The
// kernel keeps a hung process's connections open, so nothing else would end them.
func (f *Forwarder) abortHungRelays(ctx context.Context) {
	var probes sync.WaitGroup
	for address, relays := range f.relays.stalled(probeInterval) {
		probes.Go(func() {
			if !f.hung(ctx, relays[0].member) {
				return
			}
			for _, r := range f.relays.stalled(hungProbeTimeout)[address] {
				r.cancel(errHung)
			}
		})
	}
	probes.Wait()
}

// hung reports whether a member leaves probes unanswered, or the network has no route to it for as long. A member that drains or
// has closed its listener is not hung.
func (f *Forwarder) hung(ctx context.Context, m Member) bool {
	for range hungProbes {
		bounded, cancel := context.WithTimeout(ctx, hungProbeTimeout)
		start := time.Now()
		err := f.ready(bounded, m)
		for noRoute(err) && ctxtime.Sleep(bounded, probeInterval) {
			err = f.ready(bounded, m)
		}
		cancel()
		early := time.Since(start) < min(hungProbeTimeout, f.ConnectTimeout, f.AnswerTimeout)
		if err == nil || ctx.Err() != nil || early || errors.Is(err, errNoSocket) {
			return false
		}
	}
	return true
}

// noRoute reports whether err means that packets do not reach a host, for example because it is powered off. New connections then
// fail at once, but open ones only after many minutes. Linux returns EINVAL for a blackhole route, and EACCES for a prohibited one.
func noRoute(err error) bool {
	errno, _ := errors.AsType[syscall.Errno](err)
	return slices.Contains([]syscall.Errno{
		syscall.EHOSTUNREACH, syscall.EHOSTDOWN, syscall.ENETUNREACH, syscall.ENETDOWN, syscall.EINVAL, syscall.EACCES,
	}, errno)
}
