package groups

import (
	"cmp"
	"maps"
	"slices"
)

// Link is what a job of some list waits for, and what may wait for it.
type Link struct {
	User, Group, After string
	Parked             bool
}

// Stages returns the stage of each job of a list. A job's stage follows those of the listed members of the group that
// it runs after, and is 0 if there are none. A cycle is cut somewhere.
func Stages(jobs []Link) []int {
	type name struct{ user, group string }
	members := make(map[name][]Link)
	for _, j := range jobs {
		if j.Group != "" {
			members[name{j.User, j.Group}] = append(members[name{j.User, j.Group}], j)
		}
	}
	after := make(map[name]int) // the stage of the jobs after each group
	var stageOf func(j Link) int
	stageOf = func(j Link) int {
		awaited := name{j.User, j.After}
		if _, visited := after[awaited]; !visited {
			after[awaited] = 0
			for _, m := range members[awaited] {
				after[awaited] = max(after[awaited], stageOf(m)+1)
			}
		}
		return after[awaited]
	}
	stages := make([]int, len(jobs))
	for i, j := range jobs {
		stages[i] = stageOf(j)
	}
	return stages
}

// CancelWaves divides the indexes of a list into waves whose jobs may be cancelled together. Later stages go first, and
// within a stage the parked jobs, because the end of the job that they wait for would start them.
func CancelWaves(jobs []Link) (waves [][]int) {
	byRank := make(map[int][]int)
	for i, stage := range Stages(jobs) {
		rank := 2 * stage
		if jobs[i].Parked {
			rank++
		}
		byRank[rank] = append(byRank[rank], i)
	}
	for _, rank := range slices.SortedFunc(maps.Keys(byRank), func(a, b int) int { return cmp.Compare(b, a) }) {
		waves = append(waves, byRank[rank])
	}
	return waves
}
