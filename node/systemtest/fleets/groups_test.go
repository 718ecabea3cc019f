package fleets

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
)

// A question has two or three stages. The jobs of the first are only members, and those of each later one wait for the
// group of the stage before. Their keys have a question, a stage and a number, as in iad.after.ord12.1.0.
const (
	questions  = "question"
	memberJobs = "member"
	afterJobs  = "after"
)

// stage identifies a group.
type stage struct {
	question string
	number   int
}

func (s stage) group() string { return fmt.Sprint(s.question, ".", s.number) }

func (s stage) previous() stage { return stage{s.question, s.number - 1} }

func (s stage) key(region string, n int) key {
	workload := afterJobs
	if s.number == 0 {
		workload = memberJobs
	}
	return newKey(region, workload+"."+s.group(), n)
}

// stage returns the stage of a job in the workloads memberJobs and afterJobs.
func (k key) stage() (s stage) {
	parts := strings.Split(string(k), ".")
	s.question = parts[2]
	fmt.Sscan(parts[3], &s.number)
	return s
}

// askQuestion submits all stages in one request, or each job by itself through any region. It sends no job before the
// earlier stages are acknowledged.
func (t task) askQuestion() {
	inBulk := t.rand.IntN(3) == 0
	regions := t.regions
	if inBulk || t.rand.IntN(3) == 0 {
		regions = []string{t.key.region()}
	}
	stages := t.drawStages(regions)
	if inBulk {
		t.submitInBulk(slices.Concat(stages...))
		return
	}
	for _, jobs := range stages {
		ids := make([]string, len(jobs))
		var submitters sync.WaitGroup
		for i, j := range jobs {
			submitters.Go(func() { ids[i] = t.newTask(j.Key).submit(submit, j) })
		}
		submitters.Wait()
		if slices.Contains(ids, "") {
			return
		}
		sleep(pick(t.rand, 0.0, 0, 1, 6))
	}
}

func (t task) drawStages(regions []string) (stages [][]jobRequest) {
	user := t.newJob("api", quickWork).User
	sizes := pick(t.rand, []int{1, 1}, []int{3, 1}, []int{4, 2}, []int{2, 2, 1})
	for number, size := range sizes {
		s := stage{fmt.Sprint(t.key.region(), t.key.number()), number}
		var jobs []jobRequest
		for n := range size {
			work := pick(t.rand, quickWork, longWork)
			if number == 0 && t.rand.IntN(4) == 0 { // a backend does not record the first attempt of a flaky job
				work = flakyWork
			}
			j := t.newTask(s.key(pick(t.rand, regions...), n)).newJob("api", work)
			j.User = user
			if number < len(sizes)-1 {
				j.Group = s.group()
			}
			if number > 0 {
				j.After = s.previous().group()
			} else {
				j.DelayMS = pick(t.rand, 0, 0, 5000)
			}
			jobs = append(jobs, j)
		}
		stages = append(stages, jobs)
	}
	return stages
}

// submitInBulk repeats a bulk submission with the jobs that it has not acknowledged. It records a submission for each.
func (t task) submitInBulk(jobs []jobRequest) {
	r := request{kind: submit, method: "POST", path: "/jobs/batch"}
	r.header = http.Header{"X-Aqueduct-Durability": {"sync"}}
	for wait := 1.0; ; wait = min(2*wait, 8) {
		r.body = must(json.Marshal(map[string]any{"jobs": jobs}))
		whole := t.roundTrip(t.balance(t.rand, t.key.region(), false), r)
		var rejected []jobRequest
		for i, e := range perJob(whole, jobs) {
			heldBack := whole.ok() && !e.ok() && jobs[i].After != "" && rejected != nil
			if !heldBack { // that follows from another rejection, which the checker judges
				t.record(e)
			}
			if !e.ok() {
				rejected = append(rejected, jobs[i])
			}
		}
		if rejected == nil || t.over.Load() {
			return
		}
		sleep(wait)
		jobs, r.retry = rejected, true
	}
}

// perJob splits the event of a bulk submission.
func perJob(whole event, jobs []jobRequest) (events []event) {
	var page struct {
		Results []struct {
			Status   int             `json:"http_status"`
			Response json.RawMessage `json:"response"`
		} `json:"results"`
	}
	if whole.ok() {
		must(0, json.Unmarshal([]byte(whole.text), &page))
	}
	for i, j := range jobs {
		e := whole
		e.key = j.Key
		if whole.ok() {
			e.status, e.text = page.Results[i].Status, string(page.Results[i].Response)
		}
		var state jobState
		if e.ok() && json.Unmarshal([]byte(e.text), &state) == nil {
			e.id, e.text = state.ID, state.Status
		}
		events = append(events, e)
	}
	return events
}

// listResults returns the keys in a group's results, with spaces between them. A suffix marks each wrong result.
func listResults(body []byte) string {
	var results struct {
		Total, Completed, Failed int
		Jobs                     []struct {
			Key          key `json:"idempotent_key"`
			Status, Body string
		}
	}
	err := json.Unmarshal(body, &results)
	if err != nil || results.Total != len(results.Jobs) || results.Total != results.Completed+results.Failed {
		return fmt.Sprintf("invalid results: %q", body)
	}
	var keys []string
	for _, j := range results.Jobs {
		if j.Status == "completed" && j.Body == j.Key.result() {
			keys = append(keys, string(j.Key))
		} else {
			keys = append(keys, fmt.Sprintf("%s=%s,%q", j.Key, j.Status, j.Body))
		}
	}
	return strings.Join(keys, " ")
}
