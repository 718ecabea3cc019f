package pool

import (
	"context"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/models/stall"
)

// This file connects the members to package stall, which has the policy. Only inference servers are watched, because a provider would
// charge for both attempts.

// Watched reports whether the lease's call is watched for a stall, and whether it may then move. safe marks a GET or HEAD.
func (l *lease) Watched(safe bool) (watched, mayMove bool) {
	call := l.want.Call
	if l.checked {
		mayMove = safe && l.hasOthers && !call.Moved && !call.NamesState()
		return mayMove, mayMove
	}
	if !l.watched || !l.hasOthers {
		return l.watched, false
	}
	return true, call.Comparable() && !call.Moved
}

// Watch starts the watch of a request. move is nil if the call must stay. It is called without Registry.mu.
func (l *lease) Watch(c *dispatch.Call, move func()) {
	if l.checked {
		l.registry.mu.Lock()
		defer l.registry.mu.Unlock()
		l.move = move
		return
	}
	call, url, body := l.want.Call, c.URL, c.Body
	l.pending = &stall.Call{
		Model: call.Model, Tokens: float64(call.Prompt.Prompt.Tokens), Move: move, Buffered: l.ollama && modelapi.OffersTools(body),
		Streams: func() bool { return modelapi.AsksForStream(url, body) },
	}
	l.registry.mu.Lock()
	defer l.registry.mu.Unlock()
	l.member.stalls.Start(l.pending, time.Now())
}

// Output reports that the response has had more output.
func (l *lease) Output(streamed bool) {
	if l.hadOutput || l.checked {
		l.member.stalls.Output(time.Now())
		return
	}
	l.hadOutput = true
	l.registry.mu.Lock()
	defer l.registry.mu.Unlock()
	l.member.stalls.FirstOutput(l.pending, streamed, &l.pool.silences, time.Now())
}

// checkStall moves the overdue calls of a member, and returns the test of the member if one is due. The caller holds r.mu.
func (r *Registry) checkStall(id string, p *pool, m *member, now time.Time) func(context.Context) {
	if !m.server.identified || !p.anotherIsUp(m, now) {
		return nil
	}
	calls, test := m.stalls.Overdue(&p.silences, now)
	r.moveStalled(id, m, calls)
	if !test {
		return nil
	}
	c := newCheck(id, m, nil)
	return func(ctx context.Context) {
		if r.fetchList(ctx, c).status == 0 && ctx.Err() == nil {
			r.finish(c, func(m *member, now time.Time) { r.moveStalled(id, m, m.stalls.Stopped(&p.silences, now)) })
		}
	}
}

// anotherIsUp reports whether another member is up.
func (p *pool) anotherIsUp(m *member, now time.Time) bool {
	return slices.ContainsFunc(p.members, func(other *member) bool { return other != m && other.up(now) })
}

func (r *Registry) moveStalled(id string, m *member, calls []*stall.Call) {
	if len(calls) == 0 {
		return
	}
	r.cfg.Logger.Warn("backend has stalled; moving its calls", "pool", id, "member", m.id, "calls", len(calls))
	for _, c := range calls {
		go c.Move()
	}
}

// watchState is the part of a lease that watches for a stall.
type watchState struct {
	watched   bool
	hasOthers bool        // the call had another candidate
	pending   *stall.Call // nil until the request is sent
	hadOutput bool        // the call's worker owns it

	answeredAt time.Time // when the response began
	checked    bool      // health checks watch the call, in place of package stall
	move       func()    // nil unless such a call may move
	moved      bool
}

// chooseWatch decides whether the lease's call is watched. The caller holds Registry.mu.
func (l *lease) chooseWatch(candidates []*member) {
	call := l.want.Call
	serverWithPeers := l.member.server.identified && len(l.pool.members) > 1
	hasPrompt := call.Size > 0 && call.Prompt != nil
	l.watched = serverWithPeers && hasPrompt
	l.hasOthers = len(candidates) > 1
}
