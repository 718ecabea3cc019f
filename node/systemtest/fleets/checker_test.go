package fleets

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// The checker must find each harm in a history that has it, and excuse it only after the right fault.
func TestCheckerFindsBrokenPromises(t *testing.T) {
	const j, delayed = "ord.job.1", "ord.delayed.1"
	at := func(second float64, kind eventKind, k key, status int, text string) event {
		return event{kind: kind, key: k, node: "ord-1", at: second, end: second + 0.1, status: status, id: "first", text: text}
	}
	ran := func(second float64, k key) event { return at(second, run, k, 0, "") }
	ack, hook := at(10, submit, j, 201, "queued"), at(30, webhook, j, 200, "completed")
	other := ran(13, j)
	other.id = "second"
	var burst []event
	for i := range 2 * sharedRPS {
		burst = append(burst, ran(1, newKey("ord", meteredJobs, i)))
	}
	for _, c := range []struct {
		name, faults, want string
		history            []event
	}{
		{"flawless", "none", "", []event{ack, ran(11, j), hook}},
		{"lost", "kill ord-1 11 1", "never-ran", []event{ack}},
		{"unreported", "none", "no-webhook", []event{ack, ran(11, j)}},
		{"repeated after a crash", "kill ord-1 11 1", "", []event{ack, ran(11, j), ran(13, j), hook}},
		{"repeated after a peer's crash", "kill ord-2 11 1", "run-twice", []event{ack, ran(11, j), ran(13, j), hook}},
		{"accepted twice", "none", "key-twice", []event{ack, ran(11, j), other, hook}},
		{"three runs", "kill ord-1 10.1 5", "key-three-times", []event{ack, ran(10, j), other, ran(16, j), hook}},
		{"denied", "kill ord-2 11 9", "job-denied", []event{ack, ran(11, j), at(12, lookup, j, 404, ""), hook}},
		{"failed beside a peer", "egress ord-1 5 20", "never-ran", []event{ack, at(30, webhook, j, 200, "failed")}},
		{"reopened", "none", "state-backwards", []event{ack, ran(11, j), hook, at(31, lookup, j, 200, "queued")}},
		{"cancelled", "none", "cancellation-undone", []event{ack, at(11, cancelJob, j, 200, ""), ran(13, j), hook}},
		{"early", "none", "early", []event{at(1, submit, delayed, 201, ""), ran(2, delayed), at(3, webhook, delayed, 200, "")}},
		{"reordered", "none", "out-of-order", []event{ran(1, "ord.order0.2"), ran(2, "ord.order0.1")}},
		{"reordered by a partition", "isolate ord-1 1 1", "", []event{ran(1, "ord.order0.2"), ran(2, "ord.order0.1")}},
		{"reordered beside one", "isolate ord-2 1 1", "out-of-order", []event{ran(1, "ord.order0.2"), ran(2, "ord.order0.1")}},
		{"reordered long after one", "isolate ord-1 1 1", "out-of-order", []event{ran(31, "ord.order0.2"), ran(32, "ord.order0.1")}},
		{"lookup before a second fault", "full ord-2 5 9; slow ord-3 20 1", "healthy-node-lookup", []event{at(9, lookup, j, 503, "")}},
		{"too fast", "none", "over-limit", burst},
		{"form sent twice", "kill ord-1 1 1", "page-POST-twice", []event{ran(1, "ord.page-POST.1"), ran(2, "ord.page-POST.1")}},
		{"beside a full disk", "full ord-2 5 20", "healthy-node-submit", []event{at(9, submit, j, 503, "")}},
		{"beside a silent peer", "freeze ord-2 5 20", "", []event{at(9, submit, j, 503, unknownKeyText)}},
		{"another 503 beside a silent peer", "freeze ord-2 5 20", "healthy-node-submit", []event{at(9, submit, j, 503, "")}},
		{"safe beside a silent peer", "freeze ord-2 5 20", "healthy-node-proxy-GET", []event{at(9, proxyGet, "ord.proxy-GET.1", 503, unknownKeyText)}},
		{"still failing", "none", "no-recovery-submit", []event{at(80, submit, j, 503, "")}},
		{"gap", "kill ord-1 1 1", "replay-gap", []event{at(3, gap, "ord.session.1", 0, "")}},
	} {
		p := must(newPlan(spec{Fleet: "gossip+off 3 auto", Faults: c.faults}))
		for _, f := range p.faults {
			f.end = f.at + f.lasts
		}
		broken := check(p, c.history, 25).broken()
		if (broken == nil) != (c.want == "") || slices.ContainsFunc(broken, func(f finding) bool { return f.Kind != c.want }) {
			t.Errorf("%s: got %v, want %q", c.name, broken, c.want)
		}
	}
}

func TestCheckerFindsBrokenPromisesOfGroups(t *testing.T) {
	member, after := stage{"ord1", 0}.key("iad", 0), stage{"ord1", 1}.key("ord", 0)
	story := func(k key, accepted, started float64, results string) []event {
		node := nodeName(k.region(), 0)
		return []event{
			{kind: submit, key: k, node: node, at: accepted, end: accepted, status: 201},
			{kind: run, key: k, node: node, at: started, end: started + 3, text: results},
			{kind: webhook, key: k, node: node, at: started + 3, end: started + 3},
		}
	}
	for _, c := range []struct {
		faults, want string
		started      float64
		results      key
	}{
		{"none", "", 13, member},
		{"none", "after-early", 12, member},
		{"none", "member-unlisted", 13, ""},
		{"none", "member-unlisted", 13, member + "=failed"},
		{"none", "member-listed-twice", 13, member + " " + member},
		{"none", "no-recovery-after", 80, member},
		{"sever iad 5 20", "", 12, ""},
		{"sever iad 11.5 20", "after-early", 12, ""},
		{"kill iad-1 10.5 20", "", 12, ""},
		{"restart iad-1 1 9", "after-early", 12, ""},
	} {
		p := must(newPlan(spec{Fleet: "gossip+off 1,1 auto", Faults: c.faults}))
		for _, f := range p.faults {
			f.end = f.at + f.lasts
		}
		history := slices.Concat(story(member, 9, 10, ""), story(after, 11, c.started, string(c.results)))
		broken := check(p, history, 25).broken()
		if (broken == nil) != (c.want == "") || slices.ContainsFunc(broken, func(f finding) bool { return f.Kind != c.want }) {
			t.Errorf("%+v: got %v", c, broken)
		}
	}
}

func TestCheckerExcusesOnlyTheAppendsThatWereInALostStore(t *testing.T) {
	inbox := newKey("ord", string(inboxes), 1)
	p := must(newPlan(spec{Fleet: "valkey 1,1 auto", Faults: "valkey-empty iad 5 1"}))
	p.faults[0].end = 6
	history := []event{
		{kind: appendMessage, key: inbox, at: 1, end: 1, status: 201, id: "append:w0-0"},
		{kind: appendMessage, key: inbox, at: 2, end: 2, status: 201, id: "append:w1-0"},
		{kind: inLostStore, key: inbox, at: 6, end: 6, id: "append:w0-0"},
	}
	broken := check(p, history, 25).broken()
	if len(broken) != 1 || broken[0].Kind != "append-lost" || !strings.Contains(broken[0].Evidence, "w1-0") {
		t.Errorf("got %v, want only the loss of w1-0", broken)
	}
}

func TestCheckerJudgesTheDepartureOfARegion(t *testing.T) {
	at := func(second float64, kind eventKind, node string) event {
		return event{kind: kind, key: "ams.metered.1", node: node, at: second, end: second + 0.1, status: 200, id: "first"}
	}
	for _, c := range []struct {
		name, fault, want string
		history           []event
	}{
		{"taken", "lose", "", []event{at(80, run, "iad-1")}},
		{"taken late", "lose", "late-failover", []event{at(101, run, "iad-1")}},
		{"finished before the loss", "lose", "run-twice", []event{at(5, run, "ams-1"), at(80, run, "iad-1")}},
		{"outcome not copied", "cut-off", "", []event{at(12, run, "ams-1"), at(80, run, "iad-1")}},
		{"started when it could be taken", "cut-off", "run-twice", []event{at(71, run, "ams-1"), at(80, run, "iad-1")}},
		{"never drained", "drain", "drain-unfinished", []event{at(12, run, "ams-1")}},
		{"left behind", "drain", "sent-after-drain", []event{{kind: drained, at: 11}, at(12, run, "ams-1")}},
	} {
		p := must(newPlan(spec{Fleet: "gossip+failover 1,1,1 auto", Faults: c.fault + " ams 10 90"}))
		broken := check(p, append([]event{at(1, submit, "ams-1")}, c.history...), 100).broken()
		if (broken == nil) != (c.want == "") || slices.ContainsFunc(broken, func(f finding) bool { return f.Kind != c.want }) {
			t.Errorf("%s: got %v, want %q", c.name, broken, c.want)
		}
	}
}

func TestCheckerHoldsOnlySuccessfulCommandsToTheirWord(t *testing.T) {
	id := fmt.Sprintf("%012d%x%014d", 1, job.TagOf("ord-1"), 1)
	at := func(second float64, kind eventKind, k key, status int) event {
		return event{kind: kind, key: k, node: "ord-1", at: second, end: second + 0.1, status: status, id: id}
	}
	for _, c := range []struct {
		job      key
		want     string
		commands []event
	}{
		{"ord.paused.1", "ran-while-paused", []event{at(2, pause, "ord.pause.0", 200), at(9, resume, "ord.pause.0", 200)}},
		{"ord.paused.1", "", []event{at(2, pause, "ord.pause.0", 502), at(9, resume, "ord.pause.0", 200)}},
		{"ord.paused.1", "", []event{at(2, pause, "ord.pause.0", 200), at(4, resume, "ord.pause.0", 200)}},
		{"ord.filtered.1", "ran-after-filter", []event{at(2, cancelFilter, "ord.filter.0", 200)}},
		{"ord.filtered.1", "", []event{at(0, cancelFilter, "ord.filter.0", 200), at(2, cancelFilter, "ord.filter.1", 0)}},
		{"ord.filtered.1", "no-recovery-filter", []event{at(80, cancelFilter, "ord.filter.0", 0)}},
	} {
		history := append(c.commands, at(1, submit, c.job, 201), at(5, run, c.job, 0), at(6, webhook, c.job, 200))
		broken := check(must(newPlan(spec{Fleet: "gossip 3 auto", Faults: "none"})), history, 25).broken()
		if (broken == nil) != (c.want == "") || slices.ContainsFunc(broken, func(f finding) bool { return f.Kind != c.want }) {
			t.Errorf("%v: got %v, want %q", c.commands, broken, c.want)
		}
	}
}

func TestCheckerFindsADeletedJobThatIsShownOrRuns(t *testing.T) {
	at := func(second float64, kind eventKind, status int) event {
		return event{kind: kind, key: "ord.deleted.1", node: "ord-1", at: second, end: second + 0.1, status: status, id: "j"}
	}
	for want, histories := range map[int][][]event{
		1: {{at(2, deleteFilter, 200), at(9, auditJob, 200)}, {at(2, deleteUser, 200), at(9, run, 0)}},
		0: {{at(2, deleteFilter, 502), at(9, auditJob, 200)}, {at(2, deletedLookup, 200), at(3, deleteJob, 200)}},
	} {
		for _, history := range histories {
			history = append([]event{at(1, submit, 201)}, history...)
			broken := check(must(newPlan(spec{Fleet: "gossip 3 auto", Faults: "none"})), history, 25).broken()
			if len(broken) != want {
				t.Errorf("%v: got %v, want %d findings", history, broken, want)
			}
		}
	}
}

func TestCheckerExcusesLessWithAHolderAndOneFaultAtATime(t *testing.T) {
	const j = "ord.job.1"
	at := func(second float64, kind eventKind, k key, id string) event {
		return event{kind: kind, key: k, node: "ord-1", at: second, end: second + 0.1, status: 200, id: id}
	}
	ack, hook := at(10, submit, j, "a"), at(30, webhook, j, "a")
	twice := []event{ack, at(10, run, j, "a"), at(12, submit, j, "b"), at(12, run, j, "b"), hook}
	reordered := []event{at(70, run, "ord.order0.2", "b"), at(71, run, "ord.order0.1", "a")}
	appended := []event{at(10, appendMessage, "ord.inbox.1", "append:w0-0")}
	for _, c := range []struct {
		fleet, faults, want string
		history             []event
	}{
		{"gossip 3", "kill ord-1 11 5", "key-twice", twice},
		{"gossip+off 3", "kill ord-1 11 5", "", twice},
		{"gossip 1", "kill ord-1 11 5", "", twice},
		{"gossip 3", "isolate ord-1 11 5", "", twice},
		{"gossip 3", "kill ord-1 11 5; kill ord-2 20 5", "", twice},
		{"gossip 3", "kill ord-1 11 5; kill ord-2 50 5", "key-twice", twice},
		{"gossip 3", "kill ord-1 11 5", "", []event{ack, at(11, run, j, "a"), at(17, run, j, "a"), hook}},
		{"gossip 3", "wipe ord-1 15 5", "run-twice", []event{ack, at(11, run, j, "a"), at(21, run, j, "a"), hook}},
		{"gossip 3", "power ord-1 5 75", "out-of-order", reordered},
		{"gossip+off 3", "power ord-1 5 75", "", reordered},
		{"gossip 2", "replace ord-1 11 30", "never-ran", []event{ack}},
		{"gossip 2", "leave ord-2 1 1; replace ord-1 41 30", "", []event{ack}},
		{"gossip 3", "destroy ord-1 11 90", "append-lost", appended},
		{"gossip 3", "destroy ord-1 11 90; kill ord-2 10 1", "", appended},
		{"gossip 3", "destroy ord-2 11 90", "no-automatic-takeover", []event{at(99, takeOverNode, "", "")}},
		{"gossip 2", "leave ord-1 1 1; kill ord-2 60 20", "", []event{{kind: lookup, node: "ord-1", at: 70, end: 70}}},
		{"gossip 2", "destroy ord-2 11 90", "", []event{at(99, takeOverNode, "", "")}},
		{"gossip 3", "wipe ord-2 11 1", "loss-reported", []event{{kind: fleetFault, text: "ord-2 has returned with another disk"}}},
	} {
		p := must(newPlan(spec{Fleet: c.fleet + " auto", Faults: c.faults}))
		for _, f := range p.faults {
			f.end = f.at + f.lasts
		}
		broken := check(p, c.history, 110).broken()
		if (broken == nil) != (c.want == "") || slices.ContainsFunc(broken, func(f finding) bool { return f.Kind != c.want }) {
			t.Errorf("%s with %s: got %v, want %q", c.fleet, c.faults, broken, c.want)
		}
	}
}
