package fleets

import (
	"encoding/json"
	"net/http"
	"strings"
)

// The workloads of a user who asks for a deletion.
const (
	deletedJobs = "deleted"
	laterJobs   = "later" // of the same user, after the deletion
)

// submitAndDelete has a new user submit a job, and then deletes the job by its ID, by her filter, or with the user. It
// reads the job again for a minute, and checks that her next one runs.
func (t task) submitAndDelete() {
	j := t.newJob("api", quickWork)
	j.User, j.Webhook = string(t.key), ""
	kind := pick(t.rand, deleteJob, deleteFilter, deleteUser)
	if kind == deleteUser {
		j.DelayMS = pick(t.rand, 0, 40_000)
	}
	id := t.submit(submit, j)
	if id == "" {
		return
	}
	read := request{kind: deletedLookup, method: "GET", path: "/jobs/" + id}
	sleep(2 + 25*t.rand.Float64())
	if kind != deleteUser && t.send(read).text != "completed" { // only a finished job can be deleted
		return
	}
	paths := map[eventKind]string{deleteJob: read.path, deleteFilter: "/jobs?user_id=" + j.User, deleteUser: "/users/" + j.User}
	t.record(t.delete(kind, paths[kind]))

	later := t.newTask(key(strings.Replace(string(t.key), deletedJobs, laterJobs, 1)))
	next := later.newJob("api", quickWork)
	next.User, next.DelayMS = j.User, pick(t.rand, 0, 20_000)
	later.submit(submit, next)
	for _, wait := range []float64{0, 2, 6, 12, 16, 24} {
		if t.over.Load() {
			return
		}
		sleep(wait)
		t.send(read)
	}
}

// delete sends a deletion. Its event is ok only if the command would succeed.
func (t task) delete(kind eventKind, path string) event {
	e := t.roundTrip(t.balance(t.rand, t.key.region(), false), request{kind: kind, method: "DELETE", path: path})
	var page struct {
		Skipped     []json.RawMessage `json:"skipped_nodes"`
		OperationID string            `json:"operation_id"`
		MayStillRun bool              `json:"may_still_run"`
		NextCursor  string            `json:"next_cursor"`
		Kept        int               `json:"kept"`
	}
	if e.ok() {
		must(0, json.Unmarshal([]byte(e.text), &page))
	}
	unreached := page.MayStillRun || (page.Skipped != nil && page.OperationID == "")
	if unreached || page.NextCursor != "" || page.Kept > 0 {
		e.status = http.StatusBadGateway
	}
	e.key = t.key
	return e
}

// checkDeletion checks that no node shows or starts a job once its deletion has succeeded.
func (c *checker) checkDeletion(events []event) {
	acks := filter(ofKind(events, submit), event.ok)
	for _, deletion := range filter(ofKind(events, deleteJob, deleteFilter, deleteUser), event.ok) {
		for _, e := range events {
			shown := oneOf(e.kind, deletedLookup, auditJob) && e.ok() && e.at >= deletion.end
			ran := e.kind == run && e.id == acks[0].id && e.at > deletion.end+inTransit && !c.wasHeldInNetwork(e)
			if shown || ran {
				c.add(aboutCommands, "deletion-undone", c.missedByTakeover(acks[0], deletion, e), acks[0], deletion, e)
				break
			}
		}
	}
}
