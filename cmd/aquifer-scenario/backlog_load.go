package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

const backlogUsers, bulkJobs = 97, 1000

// backlogJob is the client's record of a job.
type backlogJob struct {
	user, orderKey string
	delayed        bool   // for a day
	inFileOrder    bool   // it must start after its user's earlier jobs, even without an order key
	id             string // "" until it is accepted
}

func backlogUser(n int) string { return fmt.Sprint("user-", n%backlogUsers) }

func (r *backlogRun) findOwners(ctx context.Context) error {
	r.owners = make(map[string]*member)
	for n := range backlogUsers {
		user := backlogUser(n)
		r.owners[user] = r.home[0]
		for _, m := range r.home[1:] {
			var owner struct {
				Local bool `json:"local"`
			}
			if err := m.read(ctx, "/cluster/owner?user_id="+user, &owner); err != nil {
				return err
			}
			if owner.Local {
				r.owners[user] = m
			}
		}
	}
	return nil
}

// addJobs enters equal jobs into the ledger, and returns their numbers.
func (r *backlogRun) addJobs(count int, j backlogJob) (numbers []int) {
	for range count {
		numbers = append(numbers, r.ledger.Add(j))
	}
	return numbers
}

func (r *backlogRun) submission(n int) map[string]any {
	j := r.ledger.History(n).Job
	fields := map[string]any{
		"user_id": j.user, "idempotent_key": fmt.Sprint("job-", n),
		"method": http.MethodPost, "url": fmt.Sprint(r.target, "/jobs/", n), "body": strings.Repeat("x", 200),
	}
	if j.orderKey != "" {
		fields["order_key"] = j.orderKey
	}
	if j.delayed {
		fields["delay_ms"] = (24 * time.Hour).Milliseconds()
	}
	return fields
}

// call sends a GET, or a POST if it has a body, and decodes a successful response.
func (r *backlogRun) call(ctx context.Context, m *member, path string, body, into any) (err error) {
	q := harness.Request{Method: http.MethodGet, URL: "http://" + m.Addr + path, Header: http.Header{"Content-Type": {"application/json"}}}
	if body != nil {
		q.Method = http.MethodPost
		if q.Body, err = json.Marshal(body); err != nil {
			return err
		}
	}
	resp, err := q.Send(ctx, r.fleet.http, startTimeout)
	if err != nil {
		return err
	}
	if resp.Status >= http.StatusMultipleChoices {
		return fmt.Errorf("%s responded to %s with %d %.200s", m.id, path, resp.Status, resp.Body)
	}
	return json.Unmarshal(resp.Body, into)
}

type jobResponse struct {
	ID    string `json:"job_id"`
	Error string `json:"error"`
}

func (r *backlogRun) submitOne(m *member, n int) step {
	return func(ctx context.Context) error {
		var accepted jobResponse
		err := r.call(ctx, m, "/jobs", r.submission(n), &accepted)
		r.ledger.Update(n, func(j *backlogJob) { j.id = accepted.ID })
		return err
	}
}

// submitBulk sends one bulk request. When the step is repeated, it sends only the jobs that were rejected.
func (r *backlogRun) submitBulk(m *member, numbers []int) step {
	return func(ctx context.Context) error {
		var jobs []map[string]any
		for _, n := range numbers {
			jobs = append(jobs, r.submission(n))
		}
		var reply struct {
			Results []struct {
				Response jobResponse `json:"response"`
			} `json:"results"`
		}
		err := r.call(ctx, m, "/jobs/batch", map[string]any{"jobs": jobs}, &reply)
		if err != nil || len(reply.Results) != len(jobs) {
			return errors.Join(fmt.Errorf("%d results for %d jobs in bulk", len(reply.Results), len(jobs)), err)
		}
		var rejected []int
		for i, result := range reply.Results {
			r.ledger.Update(numbers[i], func(j *backlogJob) { j.id = result.Response.ID })
			if result.Response.ID == "" {
				rejected = append(rejected, numbers[i])
				err = fmt.Errorf("%d of %d jobs were rejected: %s", len(rejected), len(jobs), result.Response.Error)
			}
		}
		numbers = rejected
		return err
	}
}

// loadJobs spreads jobs over the users, and submits each at its owner.
func (r *backlogRun) loadJobs(ctx context.Context, count int, describe func(i int) backlogJob) error {
	users, byOwner := slices.Sorted(maps.Keys(r.owners)), make(map[*member][]int)
	for i := range count {
		j := describe(i)
		j.user = users[i%len(users)]
		owner := r.owners[j.user]
		byOwner[owner] = append(byOwner[owner], r.ledger.Add(j))
	}
	var clients []step
	for m, numbers := range byOwner {
		var requests []step
		for part := range slices.Chunk(numbers, bulkJobs) {
			requests = append(requests, eventually(r.submitBulk(m, part)))
		}
		clients = append(clients, inOrder(requests...))
	}
	begin := time.Now()
	bytes, err := r.valkeyGrowth(ctx, "used_memory", together(clients...))
	if err == nil {
		r.report(true, "loaded %d jobs in %.0f s; Valkey holds %d bytes for each", count, time.Since(begin).Seconds(), bytes/count)
	}
	return err
}

// dueJob gives a tenth of the jobs their user's order key.
func dueJob(i int) backlogJob {
	if i/backlogUsers%10 == 0 {
		return backlogJob{orderKey: "account"}
	}
	return backlogJob{}
}

func (r *backlogRun) loadDue(ctx context.Context) error { return r.loadJobs(ctx, r.size, dueJob) }

func (r *backlogRun) loadDelayed(ctx context.Context) error {
	return r.loadJobs(ctx, r.size, func(int) backlogJob { return backlogJob{delayed: true} })
}

// loadMixed makes only the newest 15 % of the jobs due, and half of those ordered.
func (r *backlogRun) loadMixed(ctx context.Context) error {
	return r.loadJobs(ctx, r.size, func(i int) backlogJob {
		delayed := i < r.size*85/100
		if !delayed && i%2 == 0 {
			return backlogJob{orderKey: "account"}
		}
		return backlogJob{delayed: delayed}
	})
}

func (r *backlogRun) loadFirstNode(ctx context.Context) error {
	maps.DeleteFunc(r.owners, func(_ string, m *member) bool { return m != r.home[0] })
	return r.loadMixed(ctx)
}

// loadOrderKeys adds a delayed job to each of many order keys.
func (r *backlogRun) loadOrderKeys(ctx context.Context) error {
	return r.loadJobs(ctx, r.size*3/10, func(i int) backlogJob { return backlogJob{delayed: true, orderKey: fmt.Sprint("record-", i)} })
}
