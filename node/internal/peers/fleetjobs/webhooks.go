package fleetjobs

import (
	"context"
	"net/http"
	"net/url"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// DropWebhook fails a job's pending delivery. Unless selected is empty, only a copy of the job whose webhook has that
// state counts. The Reply is nil for a job of this node.
func (s *Service) DropWebhook(ctx context.Context, from Origin, id job.ID, selected job.WebhookState) (*Reply, error) {
	call := jobCall{id: id, path: webhookPath(id, "cancel", selected), header: from.Header}
	return s.post(ctx, call, func() error {
		if err := s.checkWebhookState(ctx, id, selected); err != nil {
			return err
		}
		return s.cfg.Webhooks.Drop(ctx, id)
	})
}

// RedeliverJob queues a finished job's webhook now. selected and the Reply are as for DropWebhook.
func (s *Service) RedeliverJob(
	ctx context.Context, from Origin, id job.ID, selected job.WebhookState, o RedriveOptions,
) (*Reply, error) {
	return s.post(ctx, o.call(from, id, webhookPath(id, "redrive", selected)), func() error {
		if err := s.checkWebhookState(ctx, id, selected); err != nil {
			return err
		}
		return s.cfg.Webhooks.Redeliver(ctx, id, o.webhookEdit())
	})
}

func webhookPath(id job.ID, action string, selected job.WebhookState) string {
	path := jobPath(id, "/webhook/"+action)
	if selected != "" {
		path += "?webhook=" + url.QueryEscape(string(selected))
	}
	return path
}

// checkWebhookState returns NotFound if a filter has selected a job for a state that its webhook does not have on this
// node. The search then continues, because two nodes may have the job, as RedrivenPath explains, and only one of them
// redelivers it.
func (s *Service) checkWebhookState(ctx context.Context, id job.ID, selected job.WebhookState) error {
	if selected == "" {
		return nil
	}
	snap, err := s.cfg.Jobs.Get(ctx, id)
	if err == nil && snap.Webhook.Phase() != selected {
		return notFound()
	}
	return err
}

// Redeliver redelivers the webhooks of one page of the jobs that match a RedeliveryFilter. It stops at a rejection as
// Redrive does. A delivery in flight counts as one if it would miss the new headers.
func (s *Service) Redeliver(ctx context.Context, from Origin, f Filter, o RedriveOptions) (ChangePage, error) {
	return s.apply(ctx, change{
		from: from, filter: f, empty: ChangePage{Queued: []string{}},
		method: http.MethodPost, path: "/webhooks/redrive", body: o.body,
		serve: func(ctx context.Context, from Origin, f Filter) (ChangePage, error) {
			return s.redeliverPage(ctx, from, f, o)
		},
	})
}

func (s *Service) redeliverPage(ctx context.Context, from Origin, f Filter, o RedriveOptions) (ChangePage, error) {
	found, err := s.selectJobs(ctx, f)
	if err != nil {
		return ChangePage{}, err
	}
	page := ChangePage{Queued: []string{}, PageEnd: found.end()}
	for _, j := range s.notRedelivered(ctx, found, f.query.Webhook) {
		_, err := s.RedeliverJob(ctx, from, j.ID, f.query.Webhook, o)
		missesHeaders := is(err, fault.Conflict) && o.ReplacesHeaders()
		switch {
		case err == nil:
			page.Queued = append(page.Queued, j.Summary.JobID)
			page.OldestCreatedAt = earlier(page.OldestCreatedAt, j.Summary.CreatedAt)
		case lacksCredentials(err):
			page.Kept++
		case movedOn(err) && !missesHeaders:
		case len(page.Queued) > 0:
			page.NextCursor = CursorOf(cursorAt(j.ID))
			return page, nil
		case missesHeaders:
			return ChangePage{}, fault.New(fault.Unavailable,
				"the delivery of job %s is in flight with its old headers", j.ID)
		default:
			return ChangePage{}, err
		}
	}
	return page, nil
}

// lacksCredentials reports whether a job has lost credentials that the request does not replace. Only the text shows
// that, because the error may come from another node.
func lacksCredentials(err error) bool {
	return is(err, fault.Conflict) && strings.Contains(apiwire.AsFault(err).Detail, intake.CredentialsRemoved)
}
