package fleetjobs

import (
	"context"
	"encoding/json/v2"
	"iter"
	"net/http"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/groups"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Redrive redrives one page of the jobs that match a RedriveFilter, from newest to oldest. It stops at the first job
// that is rejected. The cursor then leads to that job, or its rejection is the error if it was the first.
//
// Jobs with an order key or a group go from oldest to newest instead, and each after the members that it waits for.
// The cursor stays at the first page that has one until all are redriven.
func (s *Service) Redrive(ctx context.Context, from Origin, f Filter, o RedriveOptions) (ChangePage, error) {
	switch {
	case len(o.changes.Headers) > 0 && f.query.Target == "":
		return ChangePage{}, fault.New(fault.Invalid,
			"target must name one host, so that no other gets the new headers, got none")
	case len(o.changes.WebhookHeaders) > 0 && !f.namesReceiver():
		return ChangePage{}, fault.New(fault.Invalid,
			"receiver must name one host, so that no other gets the new webhook headers, got none")
	}
	o.Once, o.Again = true, false
	return s.apply(ctx, change{
		from: from, filter: f, empty: ChangePage{Redriven: []Receipt{}},
		method: http.MethodPost, path: "/jobs/redrive", body: o.body,
		serve: func(ctx context.Context, from Origin, f Filter) (ChangePage, error) {
			return s.redrivePage(ctx, from, f, o)
		},
	})
}

func (s *Service) redrivePage(ctx context.Context, from Origin, f Filter, o RedriveOptions) (ChangePage, error) {
	select {
	case s.redriving <- struct{}{}:
		defer func() { <-s.redriving }()
	case <-ctx.Done():
		return ChangePage{}, ctx.Err()
	}
	found, err := s.selectJobs(ctx, f)
	if err == nil {
		err = s.planRedrive(ctx, f, found)
	}
	if err != nil {
		return ChangePage{}, err
	}
	page := ChangePage{Redriven: []Receipt{}, PageEnd: found.end()}
	var unknown error
	for id, cursor := range s.toRedrive(ctx, found, &unknown) {
		if unknown != nil && len(page.Redriven) == 0 {
			return ChangePage{}, unknown
		}
		if len(page.Redriven) == f.query.Limit || unknown != nil {
			page.NextCursor = CursorOf(cursor)
			break
		}
		got, err := s.redriveSelected(ctx, from, id, o)
		switch {
		case err == nil:
			page.Redriven = append(page.Redriven, got)
			page.OldestCreatedAt = earlier(page.OldestCreatedAt, found.createdAt(id))
		case is(err, fault.Conflict):
			page.Kept++
		case is(err, fault.NotFound): // it has expired
		case len(page.Redriven) == 0:
			return ChangePage{}, err
		default:
			page.NextCursor = CursorOf(cursor)
			return page, nil
		}
	}
	return page, nil
}

// redriveSelected redrives a job that a filter has selected.
func (s *Service) redriveSelected(ctx context.Context, from Origin, id job.ID, o RedriveOptions) (Receipt, error) {
	rerun, err := s.RedriveJob(ctx, from, id, o)
	if err != nil || rerun.Reply == nil {
		return ReceiptOf(rerun.Receipt), err
	}
	var got Receipt
	if json.Unmarshal(rerun.Reply.Body, &got) != nil {
		return got, unreadable()
	}
	return got, nil
}

// createdAt returns when a job of the page or of the plan was accepted. The ID of a migrated job has no time, but such
// a job has no order key, and so is on the page.
func (s Selection) createdAt(id job.ID) int64 {
	if i := slices.IndexFunc(s.Jobs, func(j Selected) bool { return j.ID == id }); i >= 0 {
		return s.Jobs[i].Summary.CreatedAt
	}
	return id.Time().UnixMilli()
}

// splitOrdered returns the jobs with an order key or a group, and the others.
func (s Selection) splitOrdered() (ordered, others []job.ID) {
	for _, j := range s.Jobs {
		if j.isOrdered() {
			ordered = append(ordered, j.ID)
		} else {
			others = append(others, j.ID)
		}
	}
	return ordered, others
}

func (j Selected) isOrdered() bool {
	return j.Summary.OrderKey != "" || j.Summary.Group != "" || j.Summary.After != ""
}

// redrivePlan lists the ordered jobs that the latest redrive has left, in their order. Stores list the newest
// first, so without it each request would read all later pages again.
type redrivePlan struct {
	filter Filter // of the request that continues the redrive
	jobs   []job.ID
}

// planRedrive collects the ordered jobs on a page and all later ones, unless the request continues the
// current plan. If the page itself has none left, it reads no further.
func (s *Service) planRedrive(ctx context.Context, f Filter, page Selection) (err error) {
	planned := s.redrivePlan.filter
	if f.query == planned.query && f.conditions == planned.conditions && f.Scope == planned.Scope {
		return nil
	}
	s.redrivePlan = redrivePlan{}
	ids, _ := page.splitOrdered()
	if left, err := s.notRedriven(ctx, ids); len(left) == 0 || err != nil {
		return err
	}
	planned = f.at(cursorAt(page.Jobs[0].ID), f.query.Limit)
	links := linksOf(page.ordered())
	for !page.Next.IsZero() {
		page, err = s.selectJobs(ctx, f.at(page.Next, MaxLimit))
		if err != nil {
			return err
		}
		older, _ := page.splitOrdered()
		ids, links = append(ids, older...), append(links, linksOf(page.ordered())...)
	}
	stages := make(map[job.ID]int, len(ids))
	for i, stage := range groups.Stages(links) {
		stages[ids[i]] = stage
	}
	slices.Reverse(ids)
	slices.SortStableFunc(ids, func(a, b job.ID) int { return stages[a] - stages[b] })
	s.redrivePlan = redrivePlan{planned, ids}
	return nil
}

func (s Selection) ordered() []Selected {
	return slices.DeleteFunc(slices.Clone(s.Jobs), func(j Selected) bool { return !j.isOrdered() })
}

// toRedrive yields the jobs of the plan, and then the page's other jobs. Each comes with the cursor for a request that
// stops before it. It sets unknown before it yields a job that an absent node may have redriven.
func (s *Service) toRedrive(ctx context.Context, page Selection, unknown *error) iter.Seq2[job.ID, job.ID] {
	return func(yield func(id, cursor job.ID) bool) {
		notRedriven := func(jobs []job.ID) (left []job.ID) {
			left, *unknown = s.notRedriven(ctx, jobs)
			return left
		}
		plan := &s.redrivePlan
		for chunk := range slices.Chunk(plan.jobs, MaxLimit) {
			for _, id := range notRedriven(chunk) {
				if !yield(id, plan.filter.query.Before) {
					return
				}
			}
			plan.jobs = plan.jobs[len(chunk):]
		}
		*plan = redrivePlan{}
		_, others := page.splitOrdered()
		for _, id := range notRedriven(others) {
			if !yield(id, cursorAt(id)) {
				return
			}
		}
	}
}
