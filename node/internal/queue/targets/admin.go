package targets

import (
	"cmp"
	"context"
	"encoding/hex"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Targets implements api.Targets.
func (s *Service) Targets(contains string, top int) (all []apiwire.Target, total int) {
	matches := func(text string) bool { return contains == "" || strings.Contains(strings.ToLower(text), contains) }
	withoutQueue := s.policy.Overrides()
	views, total := s.jobs.Largest(cmp.Or(top, math.MaxInt), func(name, host string) bool {
		delete(withoutQueue, host)
		return matches(name) || matches(host)
	})
	slices.SortFunc(views, func(a, b queue.View) int { return cmp.Compare(a.Target, b.Target) })
	for _, v := range views {
		all = append(all, s.view(job.Lane{Target: v.Target}.Host(), v))
	}
	for _, host := range slices.Sorted(maps.Keys(withoutQueue)) {
		if matches(host) {
			all = append(all, s.overrideView(host))
			total++
		}
	}
	return all, total
}

// overrideView describes a host that has an override but no queue.
func (s *Service) overrideView(host string) apiwire.Target { return s.view(host, s.unusedView(host)) }

// unusedView returns the view that a new queue for a host would have.
func (s *Service) unusedView(host string) queue.View {
	t, now := pace.NewTarget[struct{}](s.policy.TargetSettings(host)), time.Now()
	return queue.View{Paused: s.policy.Paused(host), Limits: t.Budget().Limits(now), Meter: t.MeterView(now)}
}

// maxListedQueues caps the tenant queues that are listed for one target.
const maxListedQueues = 100

// Target lists the targets at a host, one for each URL scheme in use, with their tenant queues.
func (s *Service) Target(host string) []apiwire.Target {
	var found []apiwire.Target
	for _, name := range job.TargetsAt(host) {
		v, queues, ok := s.jobs.View(name, maxListedQueues)
		if !ok {
			continue
		}
		t := s.view(host, v)
		for _, l := range queues {
			t.Queues = append(t.Queues, queueView(l))
		}
		found = append(found, t)
	}
	if found == nil && !s.policy.override(host).Empty() {
		found = append(found, s.overrideView(host))
	}
	return found
}

func (s *Service) view(host string, v queue.View) apiwire.Target {
	t := apiwire.Target{
		Target: v.Target, Host: host, State: "running", RPS: limitView(v.Limits.RPS), MaxConcurrent: limitView(v.Limits.MaxConcurrent),
		Shared: s.policy.shared(host), SlowStart: v.Limits.SlowStart, Breaker: breakerView(v.Breaker, time.Now()),
		Backlog: v.Backlog, InFlight: v.InFlight, ActiveQueues: v.Lanes,
		CostBudget: costBudgetView(v.Meter), LearnLimits: v.Meter.LearnLimits, DelayedKeys: v.Meter.DelayedKeys,
	}
	t.RPS.Default, t.MaxConcurrent.Default = s.policy.atDefaults(host)
	rules := s.policy.TargetDelivery(host)
	t.Require2xx, t.MaxConcurrentPerTenant = rules.Require2xx, rules.MaxConcurrentPerTenant
	if rules.HasMaxRetries {
		t.MaxRetries = &rules.MaxRetries
	}
	if slots := &t.MaxConcurrent; slots.Source == pace.SourceConfigured && s.policy.hasAutomaticLimit(host, slots.Effective) {
		slots.Source = pace.SourceAuto
	}
	if v.Backlog > v.InFlight {
		b := s.jobs.Forecast(v.Target).Bottleneck
		t.Bottleneck, t.DrainMS = apiwire.BottleneckOf(b), b.Drain.Milliseconds()
	}
	if s.policy.Paused(host) {
		t.State = "paused"
	}
	if reason := s.waitReason(host, v.Held); reason != "" {
		t.RPS.Effective, t.RPS.Source = 0, reason
		if t.Bottleneck != nil {
			t.Bottleneck, t.DrainMS = &apiwire.Bottleneck{Limit: reason}, 0
		}
	}
	if q := v.Limits.AccountQueue; q.Given() {
		t.AccountQueue = "disabled"
		if q.Value {
			t.AccountQueue = "enabled"
		}
	}
	if b := v.Limits.MaxBacklog; b.Given() {
		t.MaxBacklog = &b.Value
	}
	if o := s.policy.override(host); !o.Empty() {
		if o.Paused && s.Answers != nil {
			t.InFlight += s.Answers(host, time.UnixMilli(o.SetAt))
		}
		t.Ordered = &apiwire.Ordered{
			Paused: o.Paused, RPS: o.RPS, MaxConcurrent: o.MaxConcurrent, Until: o.LimitsUntil, At: o.SetAt,
			Scope: o.Scope,
		}
	}
	return t
}

func limitView(l pace.Level) apiwire.Limit {
	shown := apiwire.Limit{Effective: l.Value, Configured: l.Configured, Source: l.Source, Reason: l.Reason}
	if !l.HeardAt.IsZero() {
		shown.Learned, shown.Since, shown.Stale = &l.Said, l.HeardAt.UnixMilli(), l.Stale
	}
	return shown
}

func costBudgetView(m pace.MeterView) *apiwire.CostBudget {
	if m.CostPerMinute == 0 {
		return nil
	}
	shown := &apiwire.CostBudget{PerMinute: m.CostPerMinute}
	if !m.CostWaitUntil.IsZero() {
		shown.WaitUntil = m.CostWaitUntil.UnixMilli()
	}
	return shown
}

func breakerView(b pace.Breaker, now time.Time) apiwire.Breaker {
	kind, until := b.Open(now)
	if kind == pace.BreakerClosed {
		return apiwire.Breaker{State: kind.String()}
	}
	reason, since := b.Why()
	return apiwire.Breaker{
		State: "open", Kind: kind.String(), Reason: reason.String(), Since: since.UnixMilli(), Until: until.UnixMilli(),
	}
}

func queueView(l queue.LaneView) apiwire.QueueView {
	v := apiwire.QueueView{Tenant: hex.EncodeToString(l.Tenant[:]), Backlog: l.Backlog, RPS: l.OwnRate}
	if l.Tenant == (job.Tenant{}) {
		v.Tenant = "shared"
	}
	if l.CoolsUntil.After(time.Now()) {
		v.CoolsUntil = l.CoolsUntil.UnixMilli()
	}
	return v
}

// QueuePosition returns a job's position in its tenant queue. It returns false if the job is not waiting there, but
// still reports its hold.
func (s *Service) QueuePosition(ctx context.Context, e job.Entry) (apiwire.Standing, bool, error) {
	at, ok, err := s.jobs.Standing(ctx, e)
	held := s.jobs.HoldOf(e)
	why := cmp.Or(s.waitReason(e.Lane.Host(), held), at.For.String())
	return apiwire.Standing{Position: at.Position, ETA: at.ETA, For: why, Since: at.Since, Held: held}, ok, err
}
