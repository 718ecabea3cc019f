package fleetjobs

import (
	"cmp"
	"maps"
	"net/url"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// CancelFilter returns the filter for Cancel. params may also have all. Unless user is empty, the filter selects only
// that user's jobs, which does not count as narrowing it.
func CancelFilter(params url.Values, user string) (Filter, error) {
	return changeFilter(params, user, prepareCancel)
}

// DeleteFilter is CancelFilter for Delete.
func DeleteFilter(params url.Values, user string) (Filter, error) {
	return changeFilter(params, user, checkDelete)
}

// RedriveFilter returns the filter for Redrive. params may also have again.
func RedriveFilter(params url.Values) (Filter, error) {
	return changeFilter(params, "", prepareRedrive)
}

// RedeliveryFilter returns the filter for Redeliver with the given options.
func RedeliveryFilter(params url.Values, o RedriveOptions) (Filter, error) {
	return changeFilter(params, "", func(params url.Values) error { return prepareRedelivery(params, o.changes) })
}

// changeFilter returns the filter of a change. prepare checks a copy of the client's parameters, and may add to it.
func changeFilter(sent url.Values, user string, prepare func(url.Values) error) (Filter, error) {
	params := url.Values{}
	maps.Copy(params, sent)
	if err := prepare(params); err != nil {
		return Filter{}, err
	}
	if user != "" {
		params.Set("user_id", user)
	}
	params.Del("all") // the other members get params for a list
	params.Del("again")
	f, err := ParseFilter(params, MaxLimit, DefaultScope(params))
	f.sent = url.Values{}
	maps.Copy(f.sent, sent)
	return f, err
}

func dropsWebhooks(params url.Values) bool {
	return params.Get("webhook") == string(job.WebhookPending)
}

// prepareCancel rejects a filter that selects nothing to cancel, or that selects everything without saying so. It
// restricts any other to unfinished work.
func prepareCancel(params url.Values) error {
	drops, status := dropsWebhooks(params), job.Status(params.Get("status"))
	switch {
	case drops && status == job.Queued:
		return fault.New(fault.Invalid,
			"status must be completed, failed or absent, because only finished jobs have webhooks, got %q", status)
	case drops:
		params.Set("receiver", cmp.Or(params.Get("receiver"), anyReceiver))
		return checkNarrows(params, "a cancellation", "cancel every pending webhook", "reason", "unsuccessful")
	case status != "" && status != job.Queued:
		return fault.New(fault.Invalid,
			"status must be queued or absent, because only unfinished jobs can be cancelled, got %q", status)
	}
	params.Set("status", string(job.Queued))
	return checkNarrows(params, "a cancellation", "cancel every unfinished job")
}

// checkDelete rejects a filter that selects nothing to delete, or that selects everything without saying so.
func checkDelete(params url.Values) error {
	switch {
	case params.Get("status") == string(job.Queued):
		return fault.New(fault.Invalid,
			`status must be completed, failed or absent, because only finished jobs can be deleted, got "queued"`)
	case dropsWebhooks(params):
		return fault.New(fault.Invalid,
			`webhook must not be "pending", because such a job stays until POST /jobs/cancel has dropped its webhook`)
	}
	return checkNarrows(params, "a deletion", "delete every finished job", "status", "reason", "webhook", "unsuccessful")
}

// checkNarrows rejects a filter that has neither all=true nor a parameter that narrows it. more adds to those.
func checkNarrows(params url.Values, request, effect string, more ...string) error {
	narrowing := append([]string{
		"user_id", "target", "response_status", "key_prefix", "since", "until", "order_key", "group", "receiver",
	}, more...)
	narrows := func(name string) bool {
		return params.Has(name) && (name != "receiver" || params.Get(name) != anyReceiver)
	}
	all, err := apiwire.FlagParam(params, "all")
	if err == nil && !all && !slices.ContainsFunc(narrowing, narrows) {
		return fault.New(fault.Invalid, "%s needs one of %v, or all=true to %s", request, narrowing, effect)
	}
	return err
}

// prepareRedrive restricts a filter without status, response_status and unsuccessful to failed jobs. It does the same
// to a filter with a webhook state, unless that has again, because its sender probably wants a redelivery.
func prepareRedrive(params url.Values) error {
	again, err := apiwire.FlagParam(params, "again")
	status, sparesCompleted := job.Status(params.Get("status")), params.Has("webhook") && !again
	namesOutcome := params.Has("response_status") || params.Has("unsuccessful")
	switch {
	case err != nil:
		return err
	case again && !params.Has("webhook"):
		return fault.New(fault.Invalid,
			"again needs webhook in a filter, because a filter never redrives a job twice, got no webhook")
	case status == job.Queued:
		return fault.New(fault.Invalid,
			`status must be completed or failed, because only finished jobs can be redriven, got "queued"`)
	case status == job.Completed && sparesCompleted:
		return fault.New(fault.Invalid, "again must be true to run completed jobs again by the state of "+
			"their webhooks, got webhook=%.64q without it; POST /webhooks/redrive sends only the webhooks",
			params.Get("webhook"))
	case status == "" && (sparesCompleted || !namesOutcome):
		params.Set("status", string(job.Failed))
	}
	if !params.Has("redrivable") {
		params.Set("redrivable", "true")
	}
	return nil
}

func prepareRedelivery(params url.Values, changes job.HeaderChanges) error {
	state, receiver := job.WebhookState(params.Get("webhook")), params.Get("receiver")
	switch {
	case state != job.WebhookPending && !state.Settled():
		return fault.New(fault.Invalid, "webhook must be rejected, failed, pending, delivered or skipped, got %q", state)
	case !changes.Empty() && (receiver == "" || receiver == anyReceiver):
		return fault.New(fault.Invalid,
			"receiver must be one host, so that no other gets the new webhook_headers, got %q", receiver)
	case state == job.WebhookPending && receiver == "":
		params.Set("receiver", anyReceiver)
	}
	return nil
}
