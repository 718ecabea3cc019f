package storetest

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// groupTests cover store.Grouper. They do nothing for a store without that optional interface.
func groupTests() map[string]func(*harness) {
	tests := map[string]func(*harness){
		"Members/follows a job until its deletion": membersUntilDeletion,
		"Members/follows a handoff":                membersHandoff,
		"List/selects a group and its followers":   listGroup,
		"Retain/keeps a job that has expired":      retainExpired,
	}
	for name, test := range tests {
		tests[name] = func(h *harness) {
			if h.grouper() != nil {
				test(h)
			}
		}
	}
	return tests
}

func (h *harness) grouper() store.Grouper {
	g, _ := h.s.(store.Grouper)
	return g
}

func inGroups(group, after string) func(*job.Job) {
	return func(j *job.Job) { j.Request.UserID, j.Request.Group, j.Request.After = "ada", group, after }
}

// wantMembers checks the IDs and the statuses of the members of Ada's group q1.
func (h *harness) wantMembers(want map[job.ID]job.Status) {
	h.t.Helper()
	members, err := h.grouper().Members(h.ctx, job.HashGroup("ada", "q1"))
	h.ok(err)
	h.equal(len(members), len(want))
	for _, m := range members {
		status, found := want[m.ID]
		h.equal([]any{m.Status, true}, []any{status, found})
	}
}

func (h *harness) wantFollowers(want ...job.ID) {
	h.t.Helper()
	var got []job.ID
	for id, err := range h.grouper().Followers(h.ctx) {
		h.ok(err)
		got = append(got, id)
	}
	h.equal(got, want)
}

func membersUntilDeletion(h *harness) {
	first, second := h.add(inGroups("q1", "")), h.add(inGroups("q1", "q0"))
	h.add(inGroups("q1", ""), user("bob"))
	h.add(inGroups("q2", ""))
	h.reopen()
	h.wantMembers(map[job.ID]job.Status{first.ID: "", second.ID: ""})
	h.wantFollowers(second.ID)
	h.finish(second)
	h.settle(second.ID)
	h.wantMembers(map[job.ID]job.Status{first.ID: "", second.ID: job.Completed})
	h.wantFollowers()
	followers, err := h.grouper().FollowersOf(h.ctx, job.HashGroup("ada", "q0"))
	h.ok(err)
	h.equal(followers, []job.ID{second.ID})
	_, err = h.s.Expire(h.ctx, time.UnixMilli(h.get(second.ID).State.ExpiresAt), 10)
	h.ok(err)
	h.wantMembers(map[job.ID]job.Status{first.ID: ""})
}

func membersHandoff(h *harness) {
	w := h.add(inGroups("q1", "q0"))
	offered, err := h.s.Offer(h.ctx, "peer", []store.Handed{store.NewHanded(h.get(w.ID), nil)})
	h.ok(err)
	h.wantMembers(map[job.ID]job.Status{w.ID: ""})
	h.ok(h.s.Forget(h.ctx, "peer", offered))
	h.wantMembers(nil)
	h.wantFollowers()
	_, err = h.s.Adopt(h.ctx, []store.Handed{store.NewHanded(offered[0].Snapshot(), nil)})
	h.ok(err)
	h.wantMembers(map[job.ID]job.Status{w.ID: ""})
	h.wantFollowers(w.ID)
}

func listGroup(h *harness) {
	want := []job.ID{h.add(inGroups("q1", "")).ID, h.add(inGroups("q2", "q1")).ID, h.add(inGroups("q1", "")).ID}
	h.add(inGroups("q2", ""))
	q := store.Query{UserID: "ada", Limit: 1, Hints: store.Hints{Group: "q1"}}
	for i := len(want) - 1; i >= 0; i-- {
		page, err := h.s.List(h.ctx, q)
		h.ok(err)
		h.equal(len(page.Jobs), 1)
		h.equal(page.Jobs[0].Job.ID, want[i])
		q.Before = page.Next
	}
}

func retainExpired(h *harness) {
	pending, _ := h.done(inGroups("q1", ""))
	expired := h.add(inGroups("q1", ""))
	_, err := h.s.Finish(h.ctx, expired.completionAt(time.Now().Add(-365*24*time.Hour)))
	h.ok(err)
	h.settle(expired.ID)
	h.gone(expired.ID)

	until := time.Now().Add(365 * 24 * time.Hour)
	h.ok(h.grouper().Retain(h.ctx, []job.ID{pending.ID, expired.ID, h.job().ID}, until))
	h.settle(pending.ID)
	for _, step := range []struct {
		at      time.Time
		deleted int
	}{{until.Add(-time.Second), 0}, {until, 2}} {
		h.equal(h.get(pending.ID).State.MinExpiry(), until.UnixMilli())
		h.equal(h.get(expired.ID).Webhook.State, job.WebhookDelivered)
		deleted, err := h.s.Expire(h.ctx, step.at, 10)
		h.ok(err)
		h.equal(deleted, step.deleted)
	}
}
