package fleetjobs

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/groups"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/operations"
	"github.com/aquifer-fleet/aquifer/node/internal/worker/progress"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// cancelParallelism is the number of jobs that one request cancels at a time, so that they share a disk sync.
const cancelParallelism = 64

// CancelJob cancels a job, and returns it. If a job of this node has finished in another way, CancelJob returns it with
// a Conflict fault.
func (s *Service) CancelJob(ctx context.Context, from Origin, id job.ID) (found Found, err error) {
	if s.cfg.Cancel == nil {
		return found, fault.New(fault.Invalid, "this node cannot cancel jobs")
	}
	call := jobCall{id: id, path: jobPath(id, "/cancel"), header: from.Header}
	found.Reply, err = s.post(ctx, call, func() (err error) {
		found.Snapshot, err = s.cfg.Cancel(ctx, id)
		if err == nil && s.cfg.ConfirmCancelled != nil {
			err = s.cfg.ConfirmCancelled(ctx, found.Snapshot.Job)
		}
		return err
	})
	return found, err
}

// Cancel cancels one page of the unfinished jobs that match a CancelFilter. If a job cannot be cancelled now, the
// cursor leads to that job, or its rejection is the error if no other job was cancelled. A node that has
// cancelled a job, but not its copy, counts as skipped.
//
// With webhook=pending, it drops the pending webhooks of finished jobs instead.
func (s *Service) Cancel(ctx context.Context, from Origin, f Filter) (ChangePage, error) {
	action := operations.Cancel
	if f.query.Webhook == job.WebhookPending {
		action = operations.DropWebhooks
	}
	return s.applyOrStore(ctx, change{
		from: from, filter: f, empty: ChangePage{Cancelled: []string{}},
		serve: s.cancelPage, method: http.MethodPost, path: "/jobs/cancel",
	}, action)
}

func (s *Service) cancelPage(ctx context.Context, from Origin, f Filter) (ChangePage, error) {
	found, err := s.selectJobs(ctx, f)
	if err != nil {
		return ChangePage{}, err
	}
	drops := f.query.Webhook == job.WebhookPending
	errs := cancelAll(found.Jobs, func(id job.ID) (err error) {
		if drops {
			_, err = s.DropWebhook(ctx, from, id, job.WebhookPending)
		} else {
			_, err = s.CancelJob(ctx, from, id)
		}
		return err
	})
	page := ChangePage{Cancelled: []string{}}
	for i, j := range found.Jobs {
		if node, ok := s.unconfirmedAt(errs[i]); ok { // a repeat would not select the job again
			errs[i] = nil
			if !slices.Contains(found.Skipped, node) {
				found.Skipped = append(found.Skipped, node)
			}
		}
		if errs[i] != nil {
			continue
		}
		page.Cancelled = append(page.Cancelled, j.Summary.JobID)
		if !drops && j.Summary.WebhookURL != "" {
			page.WebhooksQueued++
		}
	}
	if rejected := slices.IndexFunc(errs, func(err error) bool { return err != nil && !movedOn(err) }); rejected >= 0 {
		if len(page.Cancelled) == 0 {
			return ChangePage{}, errs[rejected]
		}
		found.Next = cursorAt(found.Jobs[rejected].ID)
	}
	page.PageEnd = found.end()
	page.SkippedNodes = s.withAbsentWithCopies(page.SkippedNodes)
	return page, nil
}

// unconfirmedAt returns the job's node if err is the fault of its ConfirmCancelled.
func (s *Service) unconfirmedAt(err error) (SkippedNode, bool) {
	f, ok := errors.AsType[*fault.Error](err)
	if !ok || !strings.Contains(f.Detail, apiwire.CancellationNotCopied) {
		return SkippedNode{}, false
	}
	node := SkippedNode{NodeID: s.cfg.NodeID, Error: "its jobs are cancelled, but their copies are not yet"}
	if peer, ok := errors.AsType[*PeerError](err); ok {
		node.NodeID = peer.Reply.Header.Get(cluster.OwnerHeader)
	}
	return node, true
}

// cancelAll returns the result of cancel for each job.
func cancelAll(jobs []Selected, cancel func(job.ID) error) []error {
	errs := make([]error, len(jobs))
	for _, wave := range groups.CancelWaves(linksOf(jobs)) {
		var group errgroup.Group
		group.SetLimit(cancelParallelism)
		for _, i := range wave {
			group.Go(func() error {
				errs[i] = cancel(jobs[i].ID)
				return nil
			})
		}
		_ = group.Wait() // the errors are in errs
	}
	return errs
}

func linksOf(jobs []Selected) []groups.Link {
	links := make([]groups.Link, len(jobs))
	for i, j := range jobs {
		v := &j.Summary
		links[i] = groups.Link{User: v.UserID, Group: v.Group, After: v.After, Parked: j.parked()}
	}
	return links
}

func (j Selected) parked() bool {
	p := &j.Summary.Progress
	waitsForJobs := p.WaitReason == waitreason.Order.String() || p.WaitReason == waitreason.Group.String()
	return p.Phase == progress.Waiting && waitsForJobs
}
