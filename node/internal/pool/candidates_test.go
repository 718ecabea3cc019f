package pool

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/ratelimit"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
	"github.com/aquifer-fleet/aquifer/node/internal/models/issuers"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const spillAfter = 10 * time.Second

// fixture is a pool with two cheap members and an expensive one, and a call for the model that all of them have. Each has one slot.
type fixture struct {
	*pool
	a, b, expensive *member
	call            *placement.Call
	now             time.Time
	tried           []string
	overtakes       bool
}

func backendNamed(name string, after time.Duration) routing.Backend {
	return routing.Backend{
		Name: name, URL: "http://" + name + ".test", Models: map[string]string{"m": "m"}, MaxConcurrent: 1, SpillAfter: after,
	}
}

func callAt(now time.Time) *placement.Call {
	call := &placement.Call{Pool: "p", Model: "m", Endpoint: "chat", Arrived: now}
	call.Demand = quota.Demand{Amounts: quota.Amounts{ratelimit.Requests: 1}, ClientWaits: true}
	return call
}

func newFixture() *fixture {
	f := &fixture{pool: new(pool), call: callAt(epoch()), now: epoch()}
	add := func(name string, after time.Duration) *member {
		m := &member{id: name, reputation: newReputation()}
		f.add(m)
		m.configure(backendNamed(name, after))
		return m
	}
	f.a, f.b, f.expensive = add("a", 0), add("b", 0), add("expensive", spillAfter)
	return f
}

func (f *fixture) markDown(members ...*member) {
	for _, m := range members {
		m.health.fail(false, f.now, f.now)
	}
}

func (f *fixture) refuseModel(members ...*member) {
	for _, m := range members {
		m.quotas.use(f.call, f.now).refusedUntil = f.now.Add(refusalTTL)
	}
}

// throttle has members reject the call with a Retry-After, three times each, because fewer rejections do not pause an API key.
func (f *fixture) throttle(wait time.Duration, members ...*member) {
	for _, m := range slices.Repeat(members, 3) {
		l := &lease{pool: f.pool, member: m, want: choiceOf(f.call)}
		l.charge(f.now)
		sig := pace.Signal{Status: 429, Failed: true, Throttled: true}
		sig.RetryAfter.Wait, sig.RetryAfter.OK = wait, true
		l.settle(&sig, f.now)
	}
}

func (f *fixture) nameFileOf(m *member) {
	f.call.Object = issuers.OfID("file-1")
	f.issuers.Found(f.call.Object, m.account)
}

func (f *fixture) currentOptions() options {
	want := choiceOf(f.call)
	want.Tried = f.tried
	return f.options(want, f.overtakes, new(f.conditions(shareOf(1), f.now)))
}

func idsOf(members []*member) string {
	var ids []string
	for _, m := range members {
		ids = append(ids, m.id)
	}
	return strings.Join(ids, " ")
}

func TestCandidates(t *testing.T) {
	for rule, c := range map[string]struct {
		want    string
		arrange func(*fixture)
	}{
		"health does not count":           {"a b expensive", func(f *fixture) { f.markDown(f.a) }},
		"a pool job never spills":         {"a b", func(f *fixture) { f.call = nil }},
		"low priority never spills":       {"a b", func(f *fixture) { f.call.Priority = job.PriorityLow }},
		"a call spills only once":         {"a b", func(f *fixture) { f.call.Spilled = true }},
		"a member needs the model":        {"b expensive", func(f *fixture) { clear(f.a.backend.Models) }},
		"a refused model goes elsewhere":  {"b expensive", func(f *fixture) { f.refuseModel(f.a) }},
		"a model that all refuse is sent": {"a b expensive", func(f *fixture) { f.refuseModel(f.members...) }},
		"a paused member is left out":     {"b expensive", func(f *fixture) { f.a.paused = true }},
		"a file goes to its issuer":       {"expensive", func(f *fixture) { f.nameFileOf(f.expensive) }},
		"a refusal expires": {"a b expensive", func(f *fixture) {
			f.refuseModel(f.a)
			f.now = f.now.Add(refusalTTL)
		}},
		"a refused endpoint goes elsewhere": {"a expensive", func(f *fixture) {
			f.b.setEndpoint(f.call, endpoint{refusedUntil: f.now.Add(time.Second)}, f.now)
		}},
		"low priority waits for the resume of cheap members": {"a b", func(f *fixture) {
			f.a.paused, f.b.paused, f.call.Priority = true, true, job.PriorityLow
		}},
		"a replica stands in for an issuer that is down": {"b", func(f *fixture) {
			f.nameFileOf(f.a)
			f.markDown(f.a)
		}},
		"a disputed call does not move to an expensive member": {"b", func(f *fixture) {
			f.call.Size = 100
			f.cases.Add(f.call.ID, "a", true, f.now)
		}},
	} {
		f := newFixture()
		c.arrange(f)
		if got := idsOf(f.candidates(f.call, f.now)); got != c.want {
			t.Errorf("%s: candidates are %q, want %q", rule, got, c.want)
		}
	}
}

func TestReadyMembers(t *testing.T) {
	for rule, c := range map[string]struct {
		want    string
		arrange func(*fixture)
	}{
		"cheap members come first":          {"a b", func(f *fixture) { f.now = f.now.Add(spillAfter) }},
		"a member needs a slot":             {"b", func(f *fixture) { f.a.slots.inFlight = 1 }},
		"a member needs quota":              {"b", func(f *fixture) { f.throttle(time.Minute, f.a) }},
		"a member is tried once":            {"b", func(f *fixture) { f.tried = []string{"a"} }},
		"overtaking is only for a spill":    {"", func(f *fixture) { f.overtakes = true }},
		"a call fails fast if all are down": {"a b", func(f *fixture) { f.markDown(f.members...) }},
		"a member stays within its rpm": {"b", func(f *fixture) {
			f.a.limits.Set(60, 0, f.now)
			f.a.limits.Charge(ratelimit.Requests, 10, f.now)
		}},
		"a member that is down needs a probe after its cooldown": {"b", func(f *fixture) {
			f.markDown(f.a)
			f.now = f.now.Add(maxCooldown)
		}},
		"a member returns after its probe": {"a b", func(f *fixture) {
			f.markDown(f.a)
			f.now, f.a.probe.passed = f.now.Add(maxCooldown), true
		}},
		"a call is sent if its client would not outlast any quota": {"a b", func(f *fixture) {
			f.throttle(time.Minute, f.members...)
			f.call.Demand.StartBy = f.now.Add(time.Second)
		}},
	} {
		f := newFixture()
		c.arrange(f)
		if got := idsOf(f.currentOptions().ready); got != c.want {
			t.Errorf("%s: ready are %q, want %q", rule, got, c.want)
		}
	}
}

func TestSpillFromFullMembers(t *testing.T) {
	for when, c := range map[string]struct {
		want    bool
		arrange func(*fixture)
	}{
		"just before spill_after": {false, func(f *fixture) { f.now = f.now.Add(spillAfter - 1) }},
		"at spill_after":          {true, func(f *fixture) { f.now = f.now.Add(spillAfter) }},
		"on the second attempt":   {false, func(f *fixture) { f.call.Attempts = 1 }},
		"on the third attempt":    {true, func(f *fixture) { f.call.Attempts = 2 }},
		"one is down":             {false, func(f *fixture) { f.markDown(f.a) }},
		"both are down":           {true, func(f *fixture) { f.markDown(f.a, f.b) }},
		"both are paused":         {true, func(f *fixture) { f.a.paused, f.b.paused = true, true }},
		"quota returns in time":   {false, func(f *fixture) { f.throttle(spillAfter/2, f.a, f.b) }},
		"quota returns too late":  {true, func(f *fixture) { f.throttle(2*spillAfter, f.a, f.b) }},
	} {
		f := newFixture()
		f.a.slots.inFlight, f.b.slots.inFlight = 1, 1
		c.arrange(f)
		if got := idsOf(f.currentOptions().ready) == "expensive"; got != c.want {
			t.Errorf("%s: spills = %t, want %t", when, got, c.want)
		}
	}
}

func TestRankOrdersByPriceThenDistanceThenQuota(t *testing.T) {
	order := []rank{{}, {overdraws: true}, {hopDelay: time.Hour}, {spillAfter: time.Second}}
	for i, a := range order {
		for j, b := range order {
			if got, want := a.compare(b), cmp.Compare(i, j); got != want {
				t.Errorf("%+v compared with %+v = %d, want %d", a, b, got, want)
			}
		}
	}
}

func TestSessionLeavesAFailedMemberButNotABusyOne(t *testing.T) {
	f := newFixture()
	f.call.Affinity = 1
	current := func() *member {
		o := f.currentOptions()
		return o.sessionMember(choiceOf(f.call), new(f.conditions(shareOf(1), f.now)))
	}
	home := current()
	home.slots.inFlight = 1
	if current() != home {
		t.Error("the session left a busy member")
	}
	f.markDown(home)
	if m := current(); m == nil || m == home || m == f.expensive {
		t.Error("the session did not move to the other cheap member")
	}
}
