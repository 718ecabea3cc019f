package regionkeys

import (
	"context"
	"errors"
	"hash/fnv"
	"maps"
	"math"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

const (
	// holders is how many members of a region store each record.
	holders = 2
	// pageEntries keeps a request under 256 KiB.
	pageEntries = 2048
	// maxPending bounds the memory for a region that does not respond. A resync replaces what is dropped.
	maxPending  = 1 << 16
	sendTimeout = 5 * time.Second
	// pollInterval is the time between requests while nothing changes, and retryInterval that while a member fails.
	pollInterval  = 30 * time.Second
	retryInterval = 2 * time.Second
	// memberGrace is how long a member keeps its records after it has left, so that a restart moves none.
	memberGrace = 2 * time.Minute
)

// feed sends the node's records to one region.
type feed struct {
	s      *Service
	region string
	pollAt atomic.Int64 // when all members are next asked for their marks, in Unix ms
	// declined is set while the region takes no records.
	declined atomic.Bool

	sending chan struct{} // a one-slot semaphore that guards the fields up to mu
	members map[string]*member
	layout  uint64
	// missedFrom is the earliest entry.endedAt that a member may have missed. A job that has come from another node
	// can have ended long before any mark.
	missedFrom int64

	mu      sync.Mutex // guards the fields below
	pending []entry
	upTo    int64 // pending has the changes before this time, in Unix ms
	// droppedFrom is like missedFrom for the entries that pending has dropped. It is 0 if it has dropped none.
	droppedFrom int64
}

// member is what a feed knows of a member of its region.
type member struct {
	cluster.Member
	seenAt time.Time
	state  memberState
	mark   mark  // in its last response
	upTo   int64 // it has the changes before this time, if it is inStep
}

type memberState int

const (
	unknown   memberState = iota // it may have missed a request
	behind                       // it responds, and lacks the changes since its mark
	resyncing                    // it has got all requests of the current resync
	inStep
)

func newFeed(s *Service, region string) *feed {
	return &feed{
		s: s, region: region, sending: make(chan struct{}, 1), members: make(map[string]*member), missedFrom: math.MaxInt64,
	}
}

func (f *feed) tryLock() bool {
	select {
	case f.sending <- struct{}{}:
		return true
	default:
		return false
	}
}

func (f *feed) lock(ctx context.Context) bool {
	select {
	case f.sending <- struct{}{}:
		return true
	case <-ctx.Done():
		return false
	}
}

func (f *feed) unlock() { <-f.sending }

// add queues entries. With them, the feed has all changes before upTo, unless that is 0.
func (f *feed) add(entries []entry, upTo int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pending, f.upTo = append(f.pending, entries...), max(f.upTo, upTo)
	if len(f.pending) > maxPending || f.declined.Load() {
		if f.droppedFrom == 0 {
			f.droppedFrom = math.MaxInt64
		}
		f.droppedFrom, f.pending = earliestEnd(f.droppedFrom, f.pending), nil
	}
}

func earliestEnd(earliest int64, entries []entry) int64 {
	for i := range entries {
		if at := entries[i].endedAt; at != 0 {
			earliest = min(earliest, at)
		}
	}
	return earliest
}

// take removes a page of pending entries. upTo is 0 unless the page is the last.
func (f *feed) take() (page []entry, upTo int64) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.droppedFrom != 0 {
		f.missedFrom, f.droppedFrom = min(f.missedFrom, f.droppedFrom), 0
		f.forgetStates()
	}
	if len(f.pending) > pageEntries {
		page, f.pending = f.pending[:pageEntries:pageEntries], f.pending[pageEntries:]
		return page, 0
	}
	page, f.pending = f.pending, nil
	return page, f.upTo
}

func (f *feed) putBack(page []entry) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.pending = append(page, f.pending...)
}

func (f *feed) unsent() int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return len(f.pending)
}

func (f *feed) due() bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	hasWork := len(f.pending) > 0 || f.droppedFrom != 0
	return time.Now().UnixMilli() >= f.pollAt.Load() || (hasWork && !f.declined.Load())
}

// update brings the region up to date. After a failure, the feed is due again.
func (f *feed) update(ctx context.Context) {
	now := time.Now()
	poll := now.UnixMilli() >= f.pollAt.Load()
	if poll {
		f.pollAt.Store(now.Add(pollInterval).UnixMilli())
	}
	err := f.sendPending(ctx, poll)
	if err == nil && f.any(behind) {
		err = f.resync(ctx)
	}
	switch {
	case errors.Is(err, errors.ErrUnsupported): // the region runs v0.13.0
		f.setMembers(nil)
		f.declined.Store(true)
	case err != nil:
		f.pollAt.Store(0)
	case f.any(unknown), f.any(behind):
		f.pollAt.Store(min(f.pollAt.Load(), time.Now().Add(retryInterval).UnixMilli()))
	case len(f.members) > 0:
		f.missedFrom = math.MaxInt64
	}
}

// sendPending sends the pending entries. With poll, it also asks the members that get none for their marks.
func (f *feed) sendPending(ctx context.Context, poll bool) error {
	if len(f.members) == 0 {
		if err := f.post(ctx, nil, nil); err != nil || len(f.members) == 0 {
			f.declined.Store(err == nil)
			return err
		}
		f.declined.Store(false)
	}
	for more := true; more; poll = false {
		page, upTo := f.take()
		parts := f.divide(page)
		for id, m := range f.members {
			p, hasRecords := parts[id]
			if m.state == inStep {
				p.After, p.Mark = m.mark, mark{At: max(m.upTo, upTo), Layout: f.layout}
			}
			if hasRecords || poll || m.state != inStep {
				parts[id] = p
			}
		}
		if len(parts) == 0 {
			return nil
		}
		if err := f.post(ctx, parts, page); err != nil {
			f.putBack(page)
			return err
		}
		more = len(page) == pageEntries
	}
	return nil
}

// divide returns each member's records among the entries.
func (f *feed) divide(entries []entry) map[string]part {
	parts, all := make(map[string]part), f.list()
	ranks := map[string][]cluster.Member{"": all}
	for i := range entries {
		e := &entries[i]
		to, ranked := ranks[e.tenant]
		if !ranked {
			to = holdersOf(all, e.tenant)
			ranks[e.tenant] = to
		}
		for _, m := range to {
			parts[m.ID] = part{Records: append(parts[m.ID].Records, e.record[:]...)}
		}
	}
	return parts
}

// holdersOf returns the members that store a tenant's records, its owner first.
func holdersOf(members []cluster.Member, tenant string) []cluster.Member {
	ranked := cluster.Rank(members, tenant)
	return ranked[:min(len(ranked), holders)]
}

// post sends the parts that hold some entries, and applies the response.
func (f *feed) post(ctx context.Context, parts map[string]part, entries []entry) error {
	ctx, cancel := context.WithTimeout(ctx, sendTimeout)
	defer cancel()
	request := message{From: sender{f.s.Region, f.s.NodeID}, Parts: parts}
	response, err := exchange.Send(ctx, f.s.Regions, f.region, Path, request)
	if err != nil {
		return err
	}
	for id, p := range parts {
		m := f.members[id]
		at, stored := response.Marks[id]
		switch {
		case !stored:
			m.state, f.missedFrom = unknown, earliestEnd(f.missedFrom, entries)
		case m.state == inStep && at == p.Mark:
			m.upTo = at.At
		case m.state != resyncing || at != m.mark:
			m.state = behind
		}
		m.mark = at
	}
	f.setMembers(response.Members)
	return nil
}

// setMembers records the members that a region has reported. One that takes no records reports none.
func (f *feed) setMembers(reported []cluster.Member) {
	now := time.Now()
	for _, m := range reported {
		if f.members[m.ID] == nil {
			f.members[m.ID] = new(member)
		}
		f.members[m.ID].Member, f.members[m.ID].seenAt = m, now
	}
	maps.DeleteFunc(f.members, func(_ string, m *member) bool {
		return len(reported) == 0 || now.Sub(m.seenAt) > memberGrace
	})
	if layout := digestOf(f.list(), f.s.SharedBefore()); layout != f.layout {
		f.layout = layout
		f.forgetStates()
	}
}

func (f *feed) forgetStates() {
	for _, m := range f.members {
		m.state = unknown
	}
}

func (f *feed) any(state memberState) bool {
	for _, m := range f.members {
		if m.state == state {
			return true
		}
	}
	return false
}

func (f *feed) list() []cluster.Member {
	list := make([]cluster.Member, 0, len(f.members))
	for _, id := range slices.Sorted(maps.Keys(f.members)) {
		list = append(list, f.members[id].Member)
	}
	return list
}

// digestOf returns mark.Layout. It does not depend on the order of the members.
func digestOf(members []cluster.Member, sharedBefore int64) uint64 {
	digest := uint64(sharedBefore)
	for _, m := range members {
		h := fnv.New64a()
		_, _ = h.Write([]byte(m.ID + "=" + strconv.Itoa(m.Capacity))) // it never fails
		digest += h.Sum64()
	}
	return digest
}
