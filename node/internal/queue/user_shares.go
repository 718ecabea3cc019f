package queue

import (
	"context"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// userShares links the flows of a user's API keys at a target, so that varying the API key does not enlarge the user's share. The
// link is only in memory, because each release derives the name of a stored job's queue again.
type userShares struct {
	userOf  map[*pace.Flow[*tenantQueue]]string // "" if the user has a share for each API key
	flowsOf map[string][]*pace.Flow[*tenantQueue]
}

// joinUserShare applies Config.HasOneShare to l, given one of its stored jobs. held may be nil. The caller must not hold the
// target's lock.
func (l *tenantQueue) joinUserShare(id job.ID, held *job.Snapshot) {
	t := l.target
	if t.q.cfg.HasOneShare == nil || l.shared() {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if held == nil && l.lacksUser() {
		t.mu.Unlock()
		if s, err := t.q.cfg.Read(context.Background(), id); err == nil { // the queue's next job tries again
			held = &s
		}
		t.mu.Lock()
	}
	if held == nil || !l.lacksUser() {
		return
	}
	var user string
	if t.q.cfg.HasOneShare(held.Job.Request.UserID) {
		user = strings.Clone(held.Job.Request.UserID) // it may be a substring of a large request
		t.pace.Recognize(l.flow())
	}
	t.shares.join(l.flow(), user)
}

// lacksUser reports whether l is in use and its user is unknown.
func (l *tenantQueue) lacksUser() bool {
	_, known := l.target.shares.userOf[l.flow()]
	return !known && l.target.findQueue(l.tenant) == l
}

func (s *userShares) join(f *pace.Flow[*tenantQueue], user string) {
	if s.userOf == nil {
		s.userOf, s.flowsOf = map[*pace.Flow[*tenantQueue]]string{}, map[string][]*pace.Flow[*tenantQueue]{}
	}
	s.userOf[f] = user
	if user == "" {
		return
	}
	if others := s.flowsOf[user]; len(others) > 0 {
		f.LeaveShare()
		f.JoinShare(others[0])
	}
	s.flowsOf[user] = append(s.flowsOf[user], f)
}

// leave separates a flow that is about to be dropped from all its siblings.
func (s *userShares) leave(f *pace.Flow[*tenantQueue]) {
	f.LeaveShare()
	user := s.userOf[f]
	delete(s.userOf, f)
	if flows := s.flowsOf[user]; len(flows) > 1 {
		at := slices.Index(flows, f)
		s.flowsOf[user] = slices.Delete(flows, at, at+1)
	} else {
		delete(s.flowsOf, user)
	}
}
