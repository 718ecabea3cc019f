package api

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Sizes of a page.
const (
	defaultLimit = 50
	maxLimit     = 200
)

// anyReceiver selects the jobs that have a webhook. A filter that changes pending webhooks always has a receiver.
const anyReceiver = "*"

// minUnixMS separates Unix milliseconds from Unix seconds. It is in 1973 as the former and in the year 5138 as the latter.
const minUnixMS = 100_000_000_000

// filterParams returns the parameters of a jobFilter.
func filterParams() []string {
	return []string{
		"user_id", "status", "target", "webhook", "response_status", "reason", "key_prefix", "since", "until", "redrivable",
		"order_key", "receiver", "scope", "limit", "cursor",
	}
}

// jobFilter selects the jobs to list, cancel or redrive.
type jobFilter struct {
	// query is the part that the store applies. It gets the conditions only as hints, which a custom store ignores.
	query store.Query
	conditions
	scope fanout.Scope
	// onlyHeld leaves out the jobs that have moved to other regions, because the sender asks those too.
	onlyHeld    bool
	fleetCursor fleetCursor // zero unless the request continues a change with the scope Fleet
	// params is the filter as a query string, for the other nodes.
	params url.Values
}

// conditions are the part of a filter that the handler applies. The zero value matches every job.
type conditions struct {
	minStatus, maxStatus int    // bounds of the latest response's status; 0 for none
	reason, keyPrefix    string // prefixes of the failure reason and of the idempotency key
	since, until         int64  // bounds of the time at which the job got its status, in Unix ms; 0 for none
	orderKey             string
	receiver             string // the host of the webhook URL, or anyReceiver
	redrivable           bool
}

// paramsOf parses the query string. It rejects unknown and repeated parameters, and empty filters, so that a client that forgot to
// fill one in does not select every user's jobs. An empty limit or cursor counts as absent.
func paramsOf(raw string, known ...string) (url.Values, error) {
	params, err := url.ParseQuery(raw)
	if err != nil {
		return nil, fault.New(fault.Invalid, "the query string must be well-formed: %v", err)
	}
	for _, name := range slices.Sorted(maps.Keys(params)) {
		switch {
		case !slices.Contains(known, name):
			return nil, fault.New(fault.Invalid, "a parameter must be one of %v, got %q", known, name)
		case len(params[name]) > 1:
			return nil, fault.New(fault.Invalid, "%s must appear only once, got %q", name, params[name])
		case params.Get(name) == "" && name != "limit" && name != "cursor":
			return nil, fault.New(fault.Invalid, "%s must not be empty; omit it for the default", name)
		}
	}
	return params, nil
}

// filterOf builds a filter from parsed parameters. limit and scope apply if the parameters have none.
func (h *handler) filterOf(params url.Values, limit int, scope fanout.Scope) (f jobFilter, err error) {
	if f.scope, err = fanout.ParseScope(params.Get("scope"), scope); err != nil {
		return f, err
	}
	if f.scope == fanout.Fleet && (h.Regions == nil || h.Peers == nil) {
		f.scope = fanout.Region
	}
	if cursor, ok := parseFleetCursor(params.Get("cursor")); ok && f.scope == fanout.Fleet {
		f.fleetCursor = cursor
		params.Del("cursor")
	}
	if f.query, err = storeQueryOf(params, limit); err != nil {
		return f, err
	}
	if f.conditions, err = conditionsOf(params); err != nil {
		return f, err
	}
	f.params = maps.Clone(params)
	f.params.Del("scope")
	f.params.Set("limit", strconv.Itoa(f.query.Limit))
	return f, nil
}

// wantsFinished reports whether the filter asks for finished jobs, so that a node which has stopped with only results counts.
func (f jobFilter) wantsFinished() bool {
	return f.query.Webhook != job.WebhookPending && f.query.Status != job.Queued && (f.query.Status != "" || f.query.Webhook != "")
}

func storeQueryOf(params url.Values, limit int) (q store.Query, err error) {
	q = store.Query{
		UserID:  params.Get("user_id"),
		Status:  job.Status(params.Get("status")),
		Webhook: job.WebhookState(params.Get("webhook")),
		Limit:   limit,
	}
	if statuses := []job.Status{job.Queued, job.Completed, job.Failed}; q.Status != "" && !slices.Contains(statuses, q.Status) {
		return q, fault.New(fault.Invalid, "status must be one of %v, got %q", statuses, q.Status)
	}
	if states := job.WebhookStates(); q.Webhook != "" && !slices.Contains(states, q.Webhook) {
		return q, fault.New(fault.Invalid, "webhook must be one of %v, got %q", states, q.Webhook)
	}
	if s := params.Get("target"); s != "" {
		if q.Target, err = targetHost("target", s); err != nil {
			return q, err
		}
	}
	if s := params.Get("limit"); s != "" {
		n, err := strconv.Atoi(s)
		if err != nil || n < 1 || n > maxLimit {
			return q, fault.New(fault.Invalid, "limit must be an integer between 1 and %d, got %q", maxLimit, s)
		}
		q.Limit = n
	}
	if s := params.Get("cursor"); s != "" {
		if q.Before, err = parseCursor(s); err != nil {
			return q, fault.New(fault.Invalid, "cursor must be the next_cursor of an earlier page, got %q", s)
		}
	}
	return q, nil
}

func conditionsOf(params url.Values) (c conditions, err error) {
	c = conditions{reason: params.Get("reason"), keyPrefix: params.Get("key_prefix"), orderKey: params.Get("order_key")}
	if c.minStatus, c.maxStatus, err = statusRange(params.Get("response_status")); err != nil {
		return c, err
	}
	if c.since, err = timeParam(params, "since"); err != nil {
		return c, err
	}
	if c.until, err = timeParam(params, "until"); err != nil {
		return c, err
	}
	if c.receiver = params.Get("receiver"); c.receiver != "" && c.receiver != anyReceiver {
		if c.receiver, err = targetHost("receiver", c.receiver); err != nil {
			return c, err
		}
	}
	c.redrivable, err = flagParam(params, "redrivable")
	return c, err
}

// statusRange returns the statuses that a response_status such as 401 or 4xx selects, or zeros if it is absent.
func statusRange(s string) (lowest, highest int, err error) {
	if s == "" {
		return 0, 0, nil
	}
	digits, others := s, 0
	if class, ok := strings.CutSuffix(strings.ToLower(s), "xx"); ok {
		digits, others = class+"00", 99
	}
	lowest, err = strconv.Atoi(digits)
	if err != nil || len(digits) != 3 || lowest < 100 {
		return 0, 0, fault.New(fault.Invalid, "response_status must be an HTTP status such as 401 or a class such as 4xx, got %q", s)
	}
	return lowest, lowest + others, nil
}

// timeParam returns a parameter in Unix ms, or 0 if the parameter is absent.
func timeParam(params url.Values, name string) (int64, error) {
	if !params.Has(name) {
		return 0, nil
	}
	ms, err := strconv.ParseInt(params.Get(name), 10, 64)
	if err != nil || ms < minUnixMS {
		return 0, fault.New(fault.Invalid, "%s must be a Unix time in milliseconds, got %q", name, params.Get(name))
	}
	return ms, nil
}

// flagParam reports whether a parameter is present. Its only valid value is true.
func flagParam(params url.Values, name string) (bool, error) {
	if params.Has(name) && params.Get(name) != "true" {
		return false, fault.New(fault.Invalid, "%s must be true or absent, got %q", name, params.Get(name))
	}
	return params.Has(name), nil
}

func (c conditions) match(s job.Snapshot) bool {
	status, changedAt := s.State.LatestStatus(), cmp.Or(s.State.EndedAt, s.Job.CreatedAt)
	return (c.maxStatus == 0 || c.minStatus <= status && status <= c.maxStatus) &&
		strings.HasPrefix(s.State.Reason, c.reason) &&
		strings.HasPrefix(shownKey(&s.Job.Request), c.keyPrefix) &&
		(c.orderKey == "" || c.orderKey == s.Job.Request.OrderKey) &&
		c.matchesReceiver(s.Job) &&
		changedAt >= c.since && (c.until == 0 || changedAt < c.until) &&
		(!c.redrivable || c.mayRedrive(s))
}

func (c conditions) hints() store.Hints {
	return store.Hints{
		MinStatus: c.minStatus, MaxStatus: c.maxStatus, Reason: c.reason, KeyPrefix: c.keyPrefix, Since: c.since, Until: c.until,
		OrderKey: c.orderKey, Receiver: strings.TrimPrefix(c.receiver, anyReceiver), Redrivable: c.redrivable,
	}
}

func (c conditions) matchesReceiver(j *job.Job) bool {
	return c.receiver == "" || j.HasWebhook() && (c.receiver == anyReceiver || c.receiver == j.WebhookLane().Host())
}

// mayRedrive reports whether a redrive by filter may rerun a job. A cancelled job qualifies only if the filter names its reason,
// and so does one that has run but lost its result. The jobs of a batch never do, because the batch would not get the new result.
// Neither does a rerun that has worked, which a repeat of its filter would otherwise select.
func (c conditions) mayRedrive(s job.Snapshot) bool {
	st, inBatch := s.State, s.Job.Request.BatchLine != nil || s.Job.IsRecord()
	if !s.Job.RedriveOf.IsZero() && hasWorked(st.Phase(), s.Job.Request.Method, st.ResponseStatus()) {
		return false
	}
	return st.Phase().Ended() && st.RedrivenAs.IsZero() && !s.Job.Voided(st) && s.Job.Request.Withheld == nil && !inBatch &&
		!s.Job.IsNotification() && (c.reason != "" || !st.Cancelled()) && (st.Reason != job.ReasonResultLost || c.reason == job.ReasonResultLost)
}

// hasWorked reports whether a finished job has had its effect. A 404 to a DELETE shows that too.
func hasWorked(status job.Status, method string, response int) bool {
	gone := response == http.StatusNotFound || response == http.StatusGone
	return status == job.Completed && (response < http.StatusBadRequest || gone && method == http.MethodDelete)
}
