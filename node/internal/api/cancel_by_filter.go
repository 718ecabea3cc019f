package api

import (
	"cmp"
	"io"
	"net/http"
	"net/url"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/caller"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/api/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// cancelParallelism is the number of jobs that one request cancels at a time, so that they share a disk sync.
const cancelParallelism = 64

// cancelByFilter serves POST /jobs/cancel, which cancels one page of the unfinished jobs that match a filter. If a job cannot be
// cancelled now, the cursor leads to that job, or its rejection is the response if no other job was cancelled.
//
// With webhook=pending, it drops the pending webhooks of finished jobs instead.
func (h *handler) cancelByFilter(w http.ResponseWriter, r *http.Request) int {
	filter, err := h.guardedFilterOf(r, prepareCancelParams)
	if err != nil {
		return h.fail(w, r, err)
	}
	return h.applyChange(w, r, change{filter: filter, empty: changePage{Cancelled: []string{}}, serve: h.cancelPage})
}

func (h *handler) cancelPage(w http.ResponseWriter, r *http.Request, filter jobFilter) int {
	found, err := h.selectJobs(r.Context(), filter)
	if err != nil {
		return h.fail(w, r, err)
	}
	drops := filter.query.Webhook == job.WebhookPending
	outcomes := h.cancelAll(r, found.jobs, drops)
	cancelled, webhooks := []string{}, 0
	for i, o := range outcomes {
		if o.status == http.StatusOK {
			cancelled = append(cancelled, found.jobs[i].summary.JobID)
			if !drops && found.jobs[i].summary.WebhookURL != "" {
				webhooks++
			}
		}
	}
	rejected := slices.IndexFunc(outcomes, func(o jobOutcome) bool { return o.status != http.StatusOK && !o.movedOn() })
	if rejected >= 0 {
		if len(cancelled) == 0 {
			return outcomes[rejected].relay(w)
		}
		found.next = cursorAt(found.jobs[rejected].id)
	}
	return writeJSON(w, http.StatusOK, changePage{Cancelled: cancelled, WebhooksQueued: webhooks, pageEnd: found.end()})
}

// cancelAll cancels the parked jobs first, because the end of the job ahead of them would start them.
func (h *handler) cancelAll(r *http.Request, jobs []selected, drops bool) []jobOutcome {
	action, serve := "cancel", lookup.cancel
	if drops {
		action, serve = "webhook/cancel?webhook=pending", lookup.dropWebhook
	}
	outcomes := make([]jobOutcome, len(jobs))
	for _, parked := range []bool{true, false} {
		var group errgroup.Group
		group.SetLimit(cancelParallelism)
		for i, j := range jobs {
			if j.parked() != parked {
				continue
			}
			group.Go(func() error {
				outcomes[i] = h.actOnJob(r, j.id, action, serve)
				return nil
			})
		}
		_ = group.Wait() // errors are in outcomes
	}
	return outcomes
}

// guardedFilterOf reads the filter of a cancellation or a deletion from the query string, and confines it to the user
// of a user token. prepare checks the client's parameters, and may add to them.
func (h *handler) guardedFilterOf(r *http.Request, prepare func(url.Values) error) (jobFilter, error) {
	if n, _ := io.ReadFull(r.Body, make([]byte, 1)); n > 0 {
		return jobFilter{}, fault.New(fault.Invalid, "the filter must be in the query string, such as ?user_id=alice, and the body must be empty")
	}
	params, err := paramsOf(r.URL.RawQuery, append(filterParams(), "all")...)
	if err != nil {
		return jobFilter{}, err
	}
	if err := prepare(params); err != nil {
		return jobFilter{}, err
	}
	// The token check does not set user_id, because the token's user would then pass for a filter that the client has chosen.
	if user := caller.User(r.Context()); user != "" {
		if named := params.Get("user_id"); named != "" && named != user {
			return jobFilter{}, &statusError{http.StatusForbidden, auth.OtherUser("user_id", user, named)}
		}
		params.Set("user_id", user)
	}
	params.Del("all")
	return h.filterOf(params, maxLimit, fanout.Region)
}

func dropsWebhooks(params url.Values) bool {
	return params.Get("webhook") == string(job.WebhookPending)
}

// prepareCancelParams rejects a filter that selects nothing to cancel, or that selects everything without saying so.
// It restricts any other to unfinished work.
func prepareCancelParams(params url.Values) error {
	switch drops, status := dropsWebhooks(params), job.Status(params.Get("status")); {
	case drops && status == job.Queued:
		return fault.New(fault.Invalid, "status must be completed, failed or absent, because only finished jobs have webhooks, got %q", status)
	case drops:
		params.Set("receiver", cmp.Or(params.Get("receiver"), anyReceiver))
		return checkNarrows(params, "a cancellation", "cancel every pending webhook", "reason")
	case status != "" && status != job.Queued:
		return fault.New(fault.Invalid, "status must be queued or absent, because only unfinished jobs can be cancelled, got %q", status)
	}
	params.Set("status", string(job.Queued))
	return checkNarrows(params, "a cancellation", "cancel every unfinished job")
}

// checkNarrows rejects a filter that has neither all=true nor a parameter that narrows it. more adds to those parameters.
func checkNarrows(params url.Values, request, effect string, more ...string) error {
	narrowing := []string{"user_id", "target", "response_status", "key_prefix", "since", "until", "order_key", "receiver"}
	narrowing = append(narrowing, more...)
	narrows := func(name string) bool {
		return params.Has(name) && (name != "receiver" || params.Get(name) != anyReceiver)
	}
	all, err := flagParam(params, "all")
	if err == nil && !all && !slices.ContainsFunc(narrowing, narrows) {
		return fault.New(fault.Invalid, "%s needs one of %v, or all=true to %s", request, narrowing, effect)
	}
	return err
}
