package queue

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/userlimit"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// callGroup is the calls of one tenant queue for one route.
type callGroup struct {
	userlimit.Activity
	unpriced job.ID // one of the jobs, if the queue has no price to name their route and user
}

// UserActivity describes the unfinished calls of routes to a target. A user may have several entries for one route.
func (q *Queue) UserActivity(ctx context.Context, target string) (all []userlimit.Activity) {
	t := q.find(target)
	if t == nil {
		return nil
	}
	for _, g := range t.callGroups() {
		if !g.unpriced.IsZero() && q.cfg.Read != nil {
			if s, err := q.cfg.Read(ctx, g.unpriced); err == nil { // the job may have been discarded meanwhile
				g.Key = userlimit.KeyOf(&s.Job.Request)
			}
		}
		if g.Route != "" {
			all = append(all, g.Activity)
		}
	}
	return all
}

type groupKey struct {
	queue *tenantQueue
	user  userlimit.Key
}

// callGroups counts the target's jobs. A job without a price counts like the latest priced one of its queue.
func (t *target) callGroups() map[groupKey]callGroup {
	t.mu.Lock()
	defer t.mu.Unlock()
	groups, now := make(map[groupKey]callGroup), time.Now()
	add := func(l *tenantQueue, p *Place, a userlimit.Activity) {
		price, key := l.latestPrice, groupKey{queue: l}
		if p != nil && p.price != nil {
			price = p.price
		}
		if price != nil {
			key.user = userKey(price)
		}
		g := groups[key]
		if price == nil && p != nil {
			g.unpriced = p.id
		}
		g.Key = key.user
		g.Add(a)
		groups[key] = g
	}
	for _, p := range t.present {
		switch l := p.tenantQueue; {
		case p.state == running:
			add(l, p, userlimit.Activity{Running: 1})
		case t.isHeld(p.id):
			add(l, p, userlimit.Activity{Waiting: 1, LongestWait: p.waited(now), Reason: waitreason.PromptCache})
		case p.state == waiting || p.state == suspended || p.state == ordering:
			add(l, p, userlimit.Activity{Waiting: 1, LongestWait: p.waited(now), Reason: t.currentReason(l)})
		}
	}
	for _, first := range t.tenantQueues {
		for l := range first.siblings {
			onDisk := userlimit.Activity{Waiting: int(l.backlog - l.tracked), Reason: waitreason.Backoff}
			if l.more {
				onDisk.Reason = t.currentReason(l)
			}
			if onDisk.Waiting > 0 {
				add(l, nil, onDisk)
			}
		}
	}
	return groups
}

// BlockedByUsers counts the jobs of a target that wait for limits of their users. More capacity would not start them.
func (q *Queue) BlockedByUsers(target string) (calls, batchLines int) {
	t := q.find(target)
	if t == nil {
		return 0, 0
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	seen := make(map[*tenantQueue]bool)
	for blocked := range t.users.blocked {
		for l := range blocked.branch {
			switch {
			case seen[l]:
			case l.tenant.Name().HoldsBatchLines():
				batchLines += l.queued()
			default:
				calls += l.queued()
			}
			seen[l] = true
		}
	}
	return calls, batchLines
}

// UserLoads returns the running calls of the users that have limits.
func (q *Queue) UserLoads() map[userlimit.Key]userlimit.Load {
	loads := make(map[userlimit.Key]userlimit.Load)
	q.each(func(t *target) {
		t.mu.Lock()
		defer t.mu.Unlock()
		for key, u := range t.users.byKey {
			if load := u.Load(); load.Running > 0 {
				loads[key] = loads[key].Plus(load)
			}
		}
	})
	return loads
}
