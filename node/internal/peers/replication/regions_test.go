package replication_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// publicTarget is an address that means one server in all regions. world.dial connects it to the test's target.
const publicTarget = "192.0.2.1:80"

// fleet has one node in each region, named like it. Only ams gets the test's settings.
type fleet struct {
	*world
	ams, iad *member
	members  map[string]*member
	cables   []*cable // those to and from ams
}

func newFleet(t *testing.T, regions []string, amsEnv ...string) *fleet {
	f := &fleet{world: newWorld(t)}
	members, incoming := make(map[string]*member), make(map[string][]*cable)
	for _, from := range regions {
		var list []string
		for _, to := range regions {
			c := newCable(t, "")
			incoming[to], list = append(incoming[to], c), append(list, to+"=http://"+c.Addr().String())
			if from == "ams" || to == "ams" {
				f.cables = append(f.cables, c)
			}
		}
		env := []string{
			"AQUIFER_REGION=" + from, "AQUIFER_REGIONS=" + strings.Join(list, ","), "AQUIFER_FLY_POLL_INTERVAL_SECONDS=1",
			"AQUIFER_PEER_SECRET=a secret of all the nodes", "AQUIFER_TAKEOVER_SECONDS=2",
		}
		if from == "ams" {
			env = append(env, amsEnv...)
		}
		members[from] = f.start(from, env...)
	}
	for region, cables := range incoming {
		for _, c := range cables {
			c.moveTo(members[region].address)
		}
	}
	f.ams, f.iad = members["ams"], members["iad"]
	f.members = members
	f.cables = append(f.cables, f.ams.cable)
	for _, m := range members {
		m.awaitCopied()
		f.until(m.id+" reaches all regions", func() bool {
			view, _ := m.Regions(t.Context())
			return len(view.Regions) == len(regions)-1 && view.Regions[len(view.Regions)-1].State == "live"
		})
	}
	if len(amsEnv) > 0 {
		f.until("ams has stored its policy", func() bool { return f.number("HLEN", "aquifer:{default/ams}:failover") == 1 })
	}
	f.ams.pause()
	f.must(f.ams.PauseTarget(t.Context(), "192.0.2.1"))
	return f
}

func (f *fleet) must(_ any, err error) {
	f.t.Helper()
	if err != nil {
		f.t.Fatal(err)
	}
}

func (f *fleet) publicJob(key string) client.Submission {
	s := f.job("user", key)
	s.URL, s.WebhookURL = "http://192.0.2.1/"+key, ""
	return s
}

func (f *fleet) eachCable(do func(*cable)) {
	for _, c := range f.cables {
		do(c)
	}
}

// takeOver repeats the command until iad has seen that ams is gone.
func (f *fleet) takeOver(all bool) (move client.RegionMove) {
	f.until("iad has taken over", func() bool {
		var err error
		move, err = f.iad.TakeOverRegion(f.t.Context(), "ams", all)
		return err == nil
	})
	return move
}

func TestRegionThatIsCutOffRunsNothingThatOthersTake(t *testing.T) {
	f := newFleet(t, []string{"ams", "iad", "ord"}, "AQUIFER_REGION_FAILOVER=jobs")
	taken := f.ams.submit(f.publicJob("taken"), "replicated")
	f.ams.submit(f.job("user", "loopback"), "replicated")
	f.eachCable((*cable).cut)
	f.iad.awaitJob(taken, job.Completed, job.WebhookNone)

	f.must(f.ams.ResumeTarget(t.Context(), "192.0.2.1"))
	f.ams.awaitJob(f.ams.submit(f.publicJob("uncopied"), "sync"), job.Completed, job.WebhookNone)
	f.checkSentOnce(2)

	f.ams.resume()
	f.eachCable((*cable).mend)
	f.awaitWebhooks(1)
	f.ams.awaitJob(taken, job.Completed, job.WebhookNone)
	if f.checkSentOnce(3); f.sent()["loopback"][0] != "ams" {
		t.Errorf("the jobs were sent by %v", f.sent())
	}
}

func TestLastOfTwoRegionsGoesOnWithoutValkey(t *testing.T) {
	f := newFleet(t, []string{"ams", "iad"}, "AQUIFER_REGION_FAILOVER=jobs")
	later := f.publicJob("later")
	later.DelayMS = 4000 // beyond the time for a takeover
	id := f.ams.submit(later, "replicated")
	f.eachCable((*cable).cut)
	f.must(f.ams.ResumeTarget(t.Context(), "192.0.2.1"))
	f.ams.awaitJob(id, job.Completed, job.WebhookNone)
	f.checkSentOnce(1)
}

func TestCommandTakesOverARegionInOrder(t *testing.T) {
	f := newFleet(t, []string{"ams", "iad"})
	submit := func(m *member, s client.Submission) string {
		s.OrderKey = "key"
		return m.submit(s, "replicated")
	}
	first := submit(f.ams, f.publicJob("1"))
	submit(f.ams, f.job("user", "2"))
	submit(f.ams, f.publicJob("3"))
	if _, err := f.iad.TakeOverRegion(t.Context(), "ams", false); !fault.Is(err, fault.Conflict) {
		t.Errorf("the takeover of a running region returned %v", err)
	}
	f.ams.die()
	f.iad.awaitJob(first, job.Queued, job.WebhookNone)
	if move := f.takeOver(false); move.Left != 1 || !strings.Contains(move.Obstacles[0], "127.0.0.1 is a loopback address") {
		t.Errorf("got %+v", move)
	}
	f.iad.awaitJob(first, job.Completed, job.WebhookNone)
	last := submit(f.iad, f.publicJob("4"))
	f.must(f.iad.TakeOverAll(t.Context(), "ams"))
	f.iad.awaitJob(last, job.Completed, job.WebhookNone)
	f.awaitWebhooks(1)
	f.ams.run()
	if got := strings.Join(f.order, " "); got != "1 2 3 4" || f.ams.backlog() != 0 {
		t.Errorf("the jobs ran in the order %s, and ams has kept %d", got, f.ams.backlog())
	}
}

func TestRepeatedCancellationFollowsAJobToAnotherRegion(t *testing.T) {
	f := newFleet(t, []string{"ams", "iad"})
	s := f.publicJob("job")
	s.DelayMS = 3_600_000
	id := f.ams.submit(s, "replicated")
	f.eachCable((*cable).cut)
	if _, err := f.ams.Cancel(t.Context(), id); !fault.Is(err, fault.Unavailable) {
		t.Errorf("the cancellation returned %v", err)
	}
	f.takeOver(false)
	f.until("iad has the job", func() bool { return f.iad.backlog() == 1 })
	f.eachCable((*cable).mend)
	f.until("the cancellation is confirmed", func() bool {
		_, err := f.ams.Cancel(t.Context(), id)
		return err == nil
	})
	if got, err := f.iad.Get(t.Context(), id); got.Status != job.Failed {
		t.Errorf("the job is %s: %v", got.Status, err)
	}
}

func TestCancellationFollowsAJobWhoseOldCopyIsStillInTheOutbox(t *testing.T) {
	f := newFleet(t, []string{"ams", "iad"})
	s := f.publicJob("job")
	s.DelayMS = 3_600_000
	id := f.ams.submit(s, "replicated")
	oldCopy := "aquifer:{default/ams}:job:" + id
	f.number("COPY", oldCopy, "saved")
	f.eachCable((*cable).cut)
	if _, err := f.ams.Cancel(t.Context(), id); !fault.Is(err, fault.Unavailable) {
		t.Errorf("the cancellation returned %v", err)
	}
	f.takeOver(false)
	f.until("iad has the job", func() bool { return f.iad.backlog() == 1 })

	// This undoes the takeover's last step, until ams is back.
	f.number("COPY", "saved", oldCopy)
	f.number("HSET", oldCopy, "holder", "=iad", "moves", "2")
	f.eachCable((*cable).mend)
	f.until("ams has read its taken list", func() bool { return f.number("HLEN", "aquifer:{default/ams}:taken:ams") == 0 })
	f.number("DEL", oldCopy)

	f.until("the cancellation is confirmed", func() bool {
		_, err := f.ams.Cancel(t.Context(), id)
		return err == nil
	})
	if got, err := f.iad.Get(t.Context(), id); got.Status != job.Failed {
		t.Errorf("the job is %s: %v", got.Status, err)
	}
}

func TestDrainWaitsUntilItsOldCopiesAreDeleted(t *testing.T) {
	f := newFleet(t, []string{"ams", "iad"})
	s := f.publicJob("job")
	s.DelayMS = 3_600_000
	id := f.ams.submit(s, "replicated")
	f.must(f.ams.ResumeTarget(t.Context(), "192.0.2.1"))
	f.ams.cable.cut()
	drain := func() client.RegionMove {
		move, _ := f.iad.DrainRegion(t.Context(), "ams", false)
		return move
	}
	f.until("the drain waits for Valkey", func() bool { return strings.Contains(strings.Join(drain().Obstacles, ""), "copies in Valkey") })
	f.ams.cable.mend()
	if f.until("the drain is done", func() bool { return drain().Done }); f.number("EXISTS", "aquifer:{default/ams}:job:"+id) != 0 {
		t.Error("ams has left a copy")
	}
}

func TestTakeoverLeavesTheJobsThatTheirRegionHasPaused(t *testing.T) {
	f := newFleet(t, []string{"ams", "iad"})
	f.must(f.ams.SetPausedIn(t.Context(), client.ScopeRegion, "192.0.2.1", "", true))
	id := f.ams.submit(f.publicJob("job"), "replicated")
	f.ams.die()
	if move := f.takeOver(true); move.Left != 1 || !strings.Contains(move.Obstacles[0], "192.0.2.1 is paused in ams") {
		t.Errorf("got %+v", move)
	}
	list, err := f.iad.SetPausedIn(t.Context(), client.ScopeRegion, "192.0.2.1", "", false)
	if others := list.OtherRegions; err != nil || len(others) != 1 || others[0].Region != "ams" || others[0].State != "paused" || list.Backends == nil {
		t.Errorf("a resume in the new region gave %+v, %v", list, err)
	}
	f.must(f.iad.SetPausedInFleet(t.Context(), "192.0.2.1", "", false))
	f.takeOver(false)
	f.iad.awaitJob(id, job.Completed, job.WebhookNone)
}

func TestRegionIsNotMissingAfterItsTakeover(t *testing.T) {
	f := newFleet(t, []string{"ams", "iad"})
	f.ams.submit(f.publicJob("job"), "replicated")
	f.ams.die()
	isMissing := func(paused bool) bool {
		list, err := f.iad.SetPausedInFleet(t.Context(), "192.0.2.1", "", paused)
		f.must(nil, err)
		return len(list.OtherRegions) > 0
	}
	if !f.iad.missesJobs(client.ScopeFleet) || !isMissing(false) {
		t.Error("ams is not missing before its takeover")
	}
	f.takeOver(false)
	if err := f.iad.cancelAll(client.ScopeFleet); err != nil || f.iad.missesJobs(client.ScopeFleet) {
		t.Errorf("ams is missing after its takeover: %v", err)
	}
	if isMissing(false) || !isMissing(true) { // it may only be cut off, and go on sending
		t.Error("only a pause must need the confirmation of ams")
	}
	list, err := f.iad.LimitTargetIn(t.Context(), client.ScopeFleet, "192.0.2.1", client.TargetLimits{})
	if err != nil || len(list.MissingNodes) > 0 {
		t.Errorf("the removal of a limit lacks %v: %v", list.MissingNodes, err)
	}
}

func TestRegionIsNotMissingAfterATakeoverInTwoSteps(t *testing.T) {
	f := newFleet(t, []string{"ams", "iad"})
	second := f.start("ams-2", "AQUIFER_REGION=ams", "AQUIFER_REGIONS=iad=http://"+f.iad.address, "AQUIFER_PEER_SECRET=a secret of all the nodes")
	second.awaitCopied()
	f.must(second.PauseTarget(t.Context(), "192.0.2.1"))
	second.submit(f.publicJob("public"), "replicated")
	f.ams.submit(f.job("user", "loopback"), "replicated")
	time.Sleep(2 * time.Second) // lets the timer of the nodes' reports run out
	f.must(f.iad.PauseTarget(t.Context(), "192.0.2.1"))
	second.die()
	f.ams.die()
	if move := f.takeOver(false); !f.iad.missesJobs(client.ScopeFleet) {
		t.Errorf("ams is not missing after %+v", move)
	}
	f.takeOver(true)
	if err := f.iad.cancelAll(client.ScopeFleet); err != nil || f.iad.missesJobs(client.ScopeFleet) {
		t.Errorf("ams is missing after its takeover: %v", err)
	}
}

func TestRegionWithAJobWithoutACopyIsMissingAfterItsTakeover(t *testing.T) {
	f := newFleet(t, []string{"ams", "iad"})
	f.ams.submit(f.publicJob("copied"), "replicated")
	f.ams.cable.cut()
	f.ams.submit(f.publicJob("uncopied"), "sync")
	time.Sleep(2 * time.Second) // lets the timer of the nodes' reports run out
	f.ams.die()
	if move := f.takeOver(false); move.Uncopied == 0 || !f.iad.missesJobs(client.ScopeFleet) {
		t.Errorf("ams is not missing after %+v", move)
	}
}

// listed counts the jobs of a scope. leftOut is the list's left_out.
func (m *member) listed(scope string) (n int, leftOut []string, _ error) {
	for _, err := range m.List(m.w.t.Context(), client.Query{Scope: scope, LeftOut: &leftOut}) {
		if err != nil {
			return n, leftOut, err
		}
		n++
	}
	return n, leftOut, nil
}

func TestFilterRightAfterATakeoverFindsItsJobsAndNamesTheRegion(t *testing.T) {
	f := newFleet(t, []string{"ams", "iad"})
	f.must(f.iad.PauseTarget(t.Context(), "192.0.2.1"))
	f.ams.submit(f.publicJob("job"), "replicated")
	f.ams.die()
	f.takeOver(false)
	n, leftOut, err := f.iad.listed(client.ScopeFleet)
	if n != 1 || err != nil || !slices.Equal(leftOut, []string{"region ams"}) {
		t.Errorf("listed %d jobs without %v: %v", n, leftOut, err)
	}
	var cancelled int
	var uncovered []string
	q := client.Query{Scope: client.ScopeFleet, All: true, LeftOut: &uncovered}
	for id, err := range f.iad.CancelMatching(t.Context(), q) {
		f.must(id, err)
		cancelled++
	}
	if cancelled != 1 || !slices.Equal(uncovered, []string{"region ams"}) {
		t.Errorf("cancelled %d jobs without %v", cancelled, uncovered)
	}
}

func TestNoFilterIsCompleteWithoutTheJobsOfAnAutomaticTakeover(t *testing.T) {
	t.Parallel()
	for _, delay := range []time.Duration{0, 80 * time.Millisecond} {
		t.Run(delay.String(), func(t *testing.T) { listDuringAutomaticTakeover(t, delay) })
	}
}

func listDuringAutomaticTakeover(t *testing.T, valkeyDelay time.Duration) {
	f := newFleet(t, []string{"ams", "iad", "ord"}, "AQUIFER_REGION_FAILOVER=jobs")
	for _, m := range f.members {
		f.must(m.PauseTarget(t.Context(), "192.0.2.1"))
	}
	f.ams.submit(f.publicJob("job"), "replicated")
	f.ams.die()
	for _, region := range []string{"iad", "ord"} {
		f.members[region].cable.delay.Store(int64(valkeyDelay))
	}
	f.until("all regions list the job", func() bool {
		complete := true
		for _, region := range []string{"iad", "ord"} {
			n, _, err := f.members[region].listed(client.ScopeFleet)
			if err == nil && n == 0 {
				t.Fatalf("the list at %s is empty and complete", region)
			}
			complete = complete && err == nil
		}
		return complete
	})
}

func TestNodeThatLosesValkeyBeforeItSeesATakeoverIsSkipped(t *testing.T) {
	f := newFleet(t, []string{"ams", "iad", "ord"})
	f.ams.submit(f.publicJob("job"), "replicated")
	f.ams.die()
	ord := f.members["ord"]
	ord.cable.cut()
	f.takeOver(false)
	if _, _, err := ord.listed(client.ScopeNode); err == nil {
		t.Error("the list is complete, although the node cannot read its inbox")
	}
	ord.cable.mend()
	f.until("the list is complete", func() bool {
		_, _, err := ord.listed(client.ScopeNode)
		return err == nil
	})
}
