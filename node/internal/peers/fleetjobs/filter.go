package fleetjobs

import (
	"cmp"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/apiwire"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/fanout"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Sizes of a page.
const (
	DefaultLimit = 50
	MaxLimit     = 200
)

// anyReceiver selects the jobs that have a webhook. A filter that changes pending webhooks always has a receiver.
const anyReceiver = "*"

// FilterParams returns the names of a Filter's parameters, followed by more.
func FilterParams(more ...string) []string {
	return append([]string{
		"user_id", "status", "target", "webhook", "response_status", "reason", "key_prefix", "since", "until",
		"redrivable", "unsuccessful", "order_key", "group", "receiver", "scope", "limit", "cursor",
	}, more...)
}

// Filter selects one page of the jobs to list or change. A job must match both StoreQuery and Matches.
type Filter struct {
	Scope fanout.Scope

	query store.Query
	conditions
	// onlyHeld leaves out the jobs that have moved to other regions, because the sender asks those too.
	onlyHeld    bool
	fleetCursor fleetCursor // zero unless the request continues a change with the scope Fleet
	misses      misses      // of the earlier pages of a cancellation or a deletion
	params      url.Values  // for the lists of the other nodes
	sent        url.Values  // the client's parameters of a change, for the other regions
}

// conditions are the part of a filter that a store need not apply. The zero value matches every job.
type conditions struct {
	minStatus, maxStatus int    // bounds of the latest response's status; 0 for none
	reason, keyPrefix    string // prefixes of the failure reason and of the idempotency key
	since, until         int64  // bounds of the time at which the job got its status, in Unix ms; 0 for none
	orderKey             string
	group                string // selects its members and the jobs after it
	receiver             string // the host of the webhook URL, or anyReceiver
	redrivable           bool
	unsuccessful         bool
}

// ParseFilter builds a filter from the parameters that FilterParams names. limit and scope apply if params has none.
func ParseFilter(params url.Values, limit int, scope fanout.Scope) (Filter, error) {
	scope, err := fanout.ParseScope(params.Get("scope"), scope)
	if err != nil {
		return Filter{}, err
	}
	f := Filter{Scope: scope, params: url.Values{}}
	maps.Copy(f.params, params)
	f.params.Del("scope")
	if params.Has("cursor") {
		var position string
		position, f.misses = cutMisses(params.Get("cursor"))
		f.params.Set("cursor", position)
	}
	if cursor, ok := parseFleetCursor(f.params.Get("cursor")); ok && scope == fanout.Fleet {
		f.fleetCursor = cursor
		f.params.Del("cursor")
	}
	f.query, err = storeQueryOf(f.params, limit)
	if err != nil {
		return Filter{}, err
	}
	f.params.Set("limit", strconv.Itoa(f.query.Limit))
	f.conditions, err = conditionsOf(params)
	return f, err
}

// DefaultScope returns the scope of a client's filter that names none. One user's jobs may be in any region.
func DefaultScope(params url.Values) fanout.Scope {
	if params.Has("user_id") {
		return fanout.Fleet
	}
	return fanout.Region
}

// Params returns the parameters with which GET /jobs lists the same page. They lack the scope.
func (f Filter) Params() url.Values { return maps.Clone(f.params) }

// StoreQuery returns the part of the filter that a store applies. It has the conditions only as hints, which a custom
// store ignores.
func (f Filter) StoreQuery() store.Query {
	q := f.query
	q.Hints = store.Hints{
		MinStatus: f.minStatus, MaxStatus: f.maxStatus, Reason: f.reason, KeyPrefix: f.keyPrefix,
		Since: f.since, Until: f.until, OrderKey: f.orderKey, Group: f.group, Redrivable: f.redrivable,
		Receiver: strings.TrimPrefix(f.receiver, anyReceiver), Unsuccessful: f.unsuccessful,
	}
	return q
}

// Matches reports whether a job meets the filter's conditions. It does not check the user, the status, the target, the
// webhook's state or the cursor, which StoreQuery has.
func (f Filter) Matches(s job.Snapshot) bool {
	status, changedAt := s.State.LatestStatus(), cmp.Or(s.State.EndedAt, s.Job.CreatedAt)
	return (f.maxStatus == 0 || (f.minStatus <= status && status <= f.maxStatus)) &&
		strings.HasPrefix(s.State.Reason, f.reason) &&
		strings.HasPrefix(shownKey(&s.Job.Request), f.keyPrefix) &&
		(f.orderKey == "" || f.orderKey == s.Job.Request.OrderKey) &&
		(f.group == "" || f.group == s.Job.Request.Group || f.group == s.Job.Request.After) &&
		f.matchesReceiver(s.Job) &&
		changedAt >= f.since && (f.until == 0 || changedAt < f.until) &&
		(!f.unsuccessful || isUnsuccessful(s.State.Phase(), status, s.Job.Request.BatchLine != nil)) &&
		(!f.redrivable || f.mayRedrive(s))
}

// at returns the filter for another page: up to limit jobs that are older than before.
func (f Filter) at(before job.ID, limit int) Filter {
	f.query.Before, f.query.Limit = before, limit
	f.params = f.Params()
	f.params.Set("cursor", CursorOf(before))
	f.params.Set("limit", strconv.Itoa(limit))
	return f
}

// wantsFinished reports whether the filter asks for finished jobs, so that a node which has stopped with only results
// counts.
func (f Filter) wantsFinished() bool {
	if f.query.Webhook == job.WebhookPending || f.query.Status == job.Queued {
		return false
	}
	return f.query.Status != "" || f.query.Webhook != ""
}

// withinReach narrows the scope Fleet on a node that has no other regions.
func (s *Service) withinReach(f Filter) (Filter, error) {
	switch {
	case f.Scope != fanout.Fleet, s.cfg.Regions != nil && s.cfg.Peers != nil:
		return f, nil
	case f.fleetCursor.Regions != nil:
		return f, invalidCursor(f.fleetCursor.String())
	}
	f.Scope = fanout.Region
	return f, nil
}

func storeQueryOf(params url.Values, limit int) (q store.Query, err error) {
	q = store.Query{
		UserID:  params.Get("user_id"),
		Status:  job.Status(params.Get("status")),
		Webhook: job.WebhookState(params.Get("webhook")),
	}
	statuses := []job.Status{job.Queued, job.Completed, job.Failed}
	if q.Status != "" && !slices.Contains(statuses, q.Status) {
		return q, fault.New(fault.Invalid, "status must be one of %v, got %q", statuses, q.Status)
	}
	if states := job.WebhookStates(); q.Webhook != "" && !slices.Contains(states, q.Webhook) {
		return q, fault.New(fault.Invalid, "webhook must be one of %v, got %q", states, q.Webhook)
	}
	if s := params.Get("target"); s != "" {
		q.Target, err = apiwire.TargetHost("target", s)
		if err != nil {
			return q, err
		}
	}
	q.Limit, err = ParseLimit(params, limit)
	if err != nil {
		return q, err
	}
	q.Before, err = parseCursor(params.Get("cursor"))
	return q, err
}

// ParseLimit returns the size of a page, or fallback if params has none.
func ParseLimit(params url.Values, fallback int) (int, error) {
	text := params.Get("limit")
	if text == "" {
		return fallback, nil
	}
	limit, err := strconv.Atoi(text)
	if err != nil || limit < 1 || limit > MaxLimit {
		return 0, fault.New(fault.Invalid, "limit must be an integer between 1 and %d, got %q", MaxLimit, text)
	}
	return limit, nil
}

func conditionsOf(params url.Values) (conditions, error) {
	c := conditions{
		reason: params.Get("reason"), keyPrefix: params.Get("key_prefix"), orderKey: params.Get("order_key"),
		group: params.Get("group"), receiver: params.Get("receiver"),
	}
	var errs [6]error
	c.minStatus, c.maxStatus, errs[0] = statusRange(params.Get("response_status"))
	c.since, errs[1] = apiwire.TimeParam(params, "since")
	c.until, errs[2] = apiwire.TimeParam(params, "until")
	if c.namesReceiver() {
		c.receiver, errs[3] = apiwire.TargetHost("receiver", c.receiver)
	}
	c.redrivable, errs[4] = apiwire.FlagParam(params, "redrivable")
	c.unsuccessful, errs[5] = apiwire.FlagParam(params, "unsuccessful")
	return c, cmp.Or(errs[:]...)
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
		return 0, 0, fault.New(fault.Invalid,
			"response_status must be an HTTP status such as 401 or a class such as 4xx, got %q", s)
	}
	return lowest, lowest + others, nil
}

func (c conditions) namesReceiver() bool { return c.receiver != "" && c.receiver != anyReceiver }

func (c conditions) matchesReceiver(j *job.Job) bool {
	if c.receiver == "" {
		return true
	}
	return j.HasWebhook() && (c.receiver == anyReceiver || c.receiver == j.WebhookLane().Host())
}

// isUnsuccessful reports whether a job has failed, or has completed with a response that refuses its request.
func isUnsuccessful(status job.Status, response int, isBatchLine bool) bool {
	switch {
	case status != job.Completed:
		return status == job.Failed
	case isBatchLine:
		return response >= http.StatusMultipleChoices // a batch counts a redirect as failed too
	}
	return response >= http.StatusBadRequest
}

// mayRedrive reports whether a redrive by filter may rerun a job.
func (c conditions) mayRedrive(s job.Snapshot) bool {
	st := s.State
	switch {
	case !st.Phase().Ended(), !st.RedrivenAs.IsZero(), s.Job.Voided(st):
		return false // it is running, or another job runs in its place
	case s.Job.Request.Withheld != nil, s.Job.IsNotification():
		return false // it has no request to repeat
	case inBatch(s.Job):
		return false // the batch would not get the new result
	case !s.Job.RedriveOf.IsZero() && hasWorked(s):
		return false // a repeat of the filter would select its own reruns
	case st.Reason == job.ReasonResultLost:
		return c.reason == job.ReasonResultLost // it has run
	case st.Cancelled():
		return c.reason != "" // only on request
	}
	return true
}

func inBatch(j *job.Job) bool { return j.Request.BatchLine != nil || j.IsRecord() }

// hasWorked reports whether a finished job has had its effect.
func hasWorked(s job.Snapshot) bool {
	response := s.State.ResponseStatus()
	switch {
	case s.State.Phase() != job.Completed:
		return false
	case response == http.StatusNotFound, response == http.StatusGone:
		return s.Job.Request.Method == http.MethodDelete // the object is gone either way
	}
	return response < http.StatusBadRequest
}
