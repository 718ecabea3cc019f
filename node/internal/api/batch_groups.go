package api

import (
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/groups"
)

// batchGroup is a group that jobs of a batch name. Its user is empty for an invalid job whose user is unknown.
type batchGroup struct{ user, name string }

// batchGroups has the members that a batch adds to each group, including the invalid ones.
type batchGroups map[batchGroup][]*batchJob

// add records a job of the batch. group and after are its fields of these names.
func (g batchGroups) add(j *batchJob, user, group, after string) {
	j.groups, j.after = g, batchGroup{user, after}
	if group != "" {
		g[batchGroup{user, group}] = append(g[batchGroup{user, group}], j)
	}
}

// membersOf returns the batch's members of a group.
func (g batchGroups) membersOf(group batchGroup) []*batchJob {
	if group.user == "" {
		return g[group]
	}
	return slices.Concat(g[group], g[batchGroup{name: group.name}])
}

// sortByStage orders one user's jobs so that each follows the members of the group that it runs after. The jobs of one
// stage keep their order, and none of them waits for another, so they are submitted together.
func sortByStage(jobs []*batchJob) {
	links := make([]groups.Link, len(jobs))
	for i, j := range jobs {
		links[i] = groups.Link{Group: j.Request.Group, After: j.Request.After}
	}
	for i, stage := range groups.Stages(links) {
		jobs[i].stage = stage
	}
	slices.SortStableFunc(jobs, func(a, b *batchJob) int { return a.stage - b.stage })
}

// rejectIncomplete rejects the jobs of the first stage whose group lacks a member, because the batch's request for that
// was rejected. It returns the remaining jobs.
func (h *handler) rejectIncomplete(jobs []*batchJob) []*batchJob {
	for len(jobs) > 0 {
		stage := jobs[0].stage
		for _, j := range jobs {
			if j.stage != stage || j.after.name == "" || j.groupChecked {
				continue
			}
			j.groupChecked = true
			if err := j.checkMembers(); err != nil {
				j.respond(h.fail(j.w, j.r, err))
			}
		}
		if jobs = slices.DeleteFunc(jobs, (*batchJob).done); len(jobs) > 0 && jobs[0].stage == stage {
			break
		}
	}
	return jobs
}

// checkMembers returns a fault if a member of the group that a job runs after was not accepted.
func (j *batchJob) checkMembers() (err error) {
	for _, member := range j.groups.membersOf(j.after) {
		switch result := member.result; {
		case result.temporary():
			wait := fault.New(fault.Unavailable,
				"not submitted, because job %d of the batch is a member of its group %q, and must be sent again",
				member.index, j.after.name)
			wait.RetryAfter = time.Duration(result.RetryAfterSeconds) * time.Second
			err = wait
		case result.rejected():
			return fault.New(fault.Invalid, "after must name a group whose members were accepted, got %q; job %d of "+
				"the batch is a member, and was rejected with status %d", j.after.name, member.index, result.HTTPStatus)
		case result.mismatches():
			return fault.New(fault.Invalid, "after must name a group whose members were accepted, got %q; job %d of "+
				"the batch is a member, and its idempotent_key belongs to another request", j.after.name, member.index)
		}
	}
	return err
}
