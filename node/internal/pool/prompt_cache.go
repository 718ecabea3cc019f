package pool

import (
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/models/promptcache"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
)

// This file connects the members to package promptcache, which has the policy.

// pickByCache returns the member that the prompt caches favor, or nil. It sets o.hold if the call should wait although a member is ready.
func (p *pool) pickByCache(want worker.Choice, o *options, c *conditions) *member {
	if want.Call == nil || want.Call.Prompt == nil {
		return nil
	}
	prompt := want.Call.Prompt
	prompt.Release(c.now) // a wait for a slot is no hold
	onlySession := len(prompt.Prompt.Blocks) == 0 && want.Affinity != 0
	if !o.readyLocally() || onlySession {
		return nil
	}
	members := p.peersBuffer[:0]
	for _, m := range o.candidates {
		suspected := want.Suspect && m.id == want.Avoid
		avoided := suspected || slices.Contains(want.Tried, m.id)
		usable := m.up(c.now) || slices.Contains(o.ready, m)
		sameTier := isLocal(m) && m.backend.SpillAfter == o.ready[0].backend.SpillAfter
		eligible := usable && !avoided
		if sameTier && eligible {
			members = append(members, m)
		}
	}
	slices.SortFunc(members, c.compare) // for equal costs
	candidates := p.cacheCandidates(members, want, o, c)
	p.peersBuffer = members
	prompt.MaySpill = slices.ContainsFunc(o.candidates, func(m *member) bool {
		fallback := !isLocal(m) || m.backend.SpillAfter > o.ready[0].backend.SpillAfter
		return fallback && !m.health.down()
	})

	choose := p.prompts.Choose
	if !o.mayHold {
		choose = p.prompts.ChooseNow
	}
	choice := choose(prompt, candidates, c.now)
	if o.hold = choice.Hold; choice.Index < 0 {
		return nil
	}
	return members[choice.Index]
}

// cacheCandidates describes members to package promptcache. The result is valid until the next call.
func (p *pool) cacheCandidates(members []*member, want worker.Choice, o *options, c *conditions) []promptcache.Candidate {
	preferred := o.sessionMember(want, c)
	fixed := !slices.ContainsFunc(members, func(m *member) bool { return m.slots.declared == 0 || m.adaptive(c.share) })
	candidates := p.candidatesBuffer[:0]
	for _, m := range members {
		k := promptcache.Candidate{
			Backend:   &m.cache,
			Ready:     slices.Contains(o.ready, m) && m.wait(c.share, c.now) == 0,
			Server:    m.backend.APIKey == "" || m.adaptive(c.share) || m.server.identified,
			Preferred: m == preferred,
			Weight:    m.weight(c.now),
		}
		if fixed {
			k.Weight = float64(m.slots.declared)
		}
		if !k.Ready {
			k.QuotaIn = m.quotaReturn(want.Call, c.now)
		}
		candidates = append(candidates, k)
	}
	p.candidatesBuffer = candidates
	return candidates
}

// keepPromptCacheable keeps Claude Code's billing line from making each of its calls to SGLang a miss.
func (l *lease) keepPromptCacheable(c *dispatch.Call) {
	if l.sglang {
		c.Body = llm.WithoutBillingValues(c.Body)
	}
}

// requestCacheReport has a member that has accepted the call asked about its cache, if that is due. The caller holds the lock.
func (l *lease) requestCacheReport(now time.Time) {
	if m := l.member; m.server.identified && m.cache.ReportDue(now) {
		m.server.cacheCall = newSampleCall(l.calledPath(), l.clientHeaders)
		l.registry.wakeChecks()
	}
}

// CacheObserver returns the observer of the call, or nil if the call has no prompt.
func (l *lease) CacheObserver() placement.CacheObserver {
	if l.cacheUse == nil {
		return nil
	}
	return l
}

// FirstToken implements placement.CacheObserver. It wakes the queue only if the member's limit has risen, or a call waits.
func (l *lease) FirstToken() {
	r := l.registry
	r.mu.Lock()
	changed := l.raiseLimit(l.cacheUse.FirstToken(time.Now())) || l.pool.blocked
	r.mu.Unlock()
	if changed {
		r.refresh(l.want.Pool)
	}
}

// Ended implements placement.CacheObserver.
func (l *lease) Ended(r promptcache.Result) { l.cacheResult = r }

// raiseLimit lifts the member's adaptive limit to a least value, and reports whether it was lower.
func (l *lease) raiseLimit(least int) bool { return l.adaptive && l.member.slots.auto.RaiseTo(least) }

// staysForCache reports whether a call that the member's quota has rejected should wait for that quota, and not move on.
func (l *lease) staysForCache(retryAfter time.Duration, now time.Time) bool {
	return l.cacheUse.WorthWaiting(max(retryAfter, l.member.quotaReturn(l.want.Call, now)), now)
}
