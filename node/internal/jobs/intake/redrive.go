package intake

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/crashpoint"
	"github.com/aquifer-fleet/aquifer/internal/provider/catalog"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Redrive reruns a finished job as a new job with the same request. It returns the same faults as Submit, and also NotFound if
// the job does not exist and Conflict if it is unfinished or lacks its body or credentials. If a later job has the
// idempotency key and the same request, Redrive returns that job as a duplicate.
func (in *Intake) Redrive(ctx context.Context, id job.ID) (Receipt, error) {
	return in.RedriveEdited(ctx, id, false, func(*job.Request) error { return nil })
}

// RedriveEdited is Redrive with a request that edit has changed. edit gets a shallow copy, and its error is returned as it is.
// With again, it returns no duplicate.
func (in *Intake) RedriveEdited(
	ctx context.Context, id job.ID, again bool, edit func(*job.Request) error,
) (Receipt, error) {
	if err := in.checkDraining(); err != nil {
		return Receipt{}, err
	}
	old, err := in.get(ctx, id)
	if err != nil {
		return Receipt{}, storeFault(err)
	}
	if status := old.State.Phase(); !status.Ended() {
		return Receipt{}, fault.New(fault.Conflict, "only a finished job can be redriven; job %s is %s", id, status)
	}
	if old.Job.Request.Web {
		return Receipt{}, fault.New(fault.Conflict,
			"job %s cannot be redriven, because its request was not stored; the node stores a web request only if it fails under /via/", id)
	}
	if old.Job.Request.Withheld != nil {
		return Receipt{}, fault.New(fault.Conflict,
			"job %s cannot be redriven, because its request was not stored; a route stores every request that has an Idempotency-Key", id)
	}
	request := old.Job.Request
	dropTimes(&request, old.State.Cancelled())
	if err := edit(&request); err != nil {
		return Receipt{}, err
	}
	if request.Attached || request.BatchLine != nil {
		dropReplacedAPIKey(&request)
		request.Headers = slices.DeleteFunc(slices.Clone(request.Headers), isLostSessionID)
		if err := checkCredentials(id, &request); err != nil {
			return Receipt{}, err
		}
	}
	if err := checkRemoved(id, &request); err != nil {
		return Receipt{}, err
	}
	request.BatchLine = nil // the batch keeps the first result
	return in.submitRerun(ctx, old, &request, again)
}

// dropTimes removes the delay and the deadline of the original job. A redrive undoes a cancellation, so a cancelled job
// keeps those that are in the future.
func dropTimes(q *job.Request, cancelled bool) {
	for _, at := range []*int64{&q.ExecuteAfter, &q.ExecuteBefore} {
		if !cancelled || *at <= time.Now().UnixMilli() {
			*at = 0
		}
	}
}

// isLostSessionID reports whether h is a redacted header such as X-Claude-Code-Session-Id. Agents send one with each
// call, which works without it.
func isLostSessionID(h job.Header) bool {
	name := strings.ReplaceAll(strings.ToLower(h.Name), "_", "-")
	return h.Value == job.Redacted && strings.HasSuffix(name, "session-id")
}

// dropReplacedAPIKey removes Google's redacted parameter key from the URL, if the request has that API key in a header.
func dropReplacedAPIKey(q *job.Request) {
	path, query, _ := strings.Cut(q.URL, "?")
	if _, replaced := q.Header(catalog.GoogleHeader); !replaced {
		return
	}
	kept := slices.DeleteFunc(strings.Split(query, "&"), func(p string) bool { return p == "key="+job.Redacted })
	q.URL = strings.TrimSuffix(path+"?"+strings.Join(kept, "&"), "?")
}

// checkCredentials returns a fault if a route's call still lacks a credential that the node has not stored.
func checkCredentials(id job.ID, q *job.Request) error {
	var missing []string
	for _, h := range q.Headers {
		if strings.Contains(h.Value, job.Redacted) {
			missing = append(missing, h.Name)
		}
	}
	_, query, _ := strings.Cut(q.URL, "?")
	if slices.Contains(strings.Split(query, "&"), "key="+job.Redacted) {
		missing = append(missing, catalog.GoogleHeader)
	}
	switch {
	case len(missing) > 0:
		return fault.New(fault.Conflict, "headers must have %s to redrive job %s, because the node has not stored "+
			"the call's credentials", strings.Join(slices.Compact(missing), ", "), id)
	case strings.Contains(q.URL, job.Redacted):
		return fault.New(fault.Conflict, "job %s cannot be redriven, because the node has not stored the credentials "+
			"in its URL %.200q; send the call again", id, q.URL)
	}
	return nil
}

// Redeliver queues the webhook delivery of a finished job again. It returns the same faults as Redrive.
func (in *Intake) Redeliver(ctx context.Context, id job.ID) error {
	if err := in.checkDraining(); err != nil {
		return err
	}
	if _, busy := in.redelivering.LoadOrStore(id, nil); busy {
		return notSettled(id, job.WebhookPending)
	}
	defer in.redelivering.Delete(id)
	s, err := in.get(ctx, id)
	if err != nil {
		return storeFault(err)
	}
	if !s.Job.HasWebhook() {
		return fault.New(fault.Conflict, "job %s has no webhook_url, so there is no delivery to redrive", id)
	}
	if state := s.Webhook.Phase(); !state.Settled() {
		return notSettled(id, state)
	}
	if err := checkRemovedFromWebhook(s.Job); err != nil {
		return err
	}
	return in.requeueDelivery(ctx, s.Job)
}

// requeueDelivery makes a finished webhook delivery pending again and enqueues it. If the store returns an error but applied
// the write, the delivery is still sent and the error is still returned.
func (in *Intake) requeueDelivery(ctx context.Context, j *job.Job) error {
	lane := j.WebhookLane()
	place := in.Deliveries.Reserve(lane, j.ID)
	var entry job.Entry
	var failed error
	err := store.Certain(ctx, in.Store, j.ID,
		func(ctx context.Context) error {
			entry, failed = in.Store.Owe(ctx, j.ID)
			return failed
		},
		func(s job.Snapshot) bool {
			entry = job.Entry{Lane: lane, Order: s.Webhook.Order, ID: j.ID}
			return s.Webhook.Phase() == job.WebhookPending
		})
	if err != nil {
		place.Cancel()
	} else {
		crashpoint.Reach(crashpoint.Requeued)
		place.Push(entry, nil)
	}
	switch {
	case errors.Is(failed, store.ErrStale):
		return notSettled(j.ID, job.WebhookPending)
	case failed != nil:
		return storeFault(failed)
	}
	return nil
}

func notSettled(id job.ID, state job.WebhookState) error {
	return fault.New(fault.Conflict, "only a finished delivery can be redriven; the delivery of job %s is %s", id, state)
}
