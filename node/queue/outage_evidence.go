package queue

import (
	"hash/fnv"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/hold"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/waitreason"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/pace"
)

func hasDefaultRetries(line job.Line, j *job.Job) bool {
	if line == job.Deliveries {
		return j.Request.WebhookMaxRetries == nil
	}
	return j.Request.DefaultRetries
}

// isUnavailable reports whether a response may be that of a proxy whose server is down.
func isUnavailable(s *pace.Signal) bool {
	return s.Status >= http.StatusBadGateway && s.Status <= http.StatusGatewayTimeout && !s.QueueFull && !s.NoRetry
}

// failureOf classifies an attempt. A proxy for TCP, such as Docker's, accepts a connection to a server that is down, and then closes it.
func failureOf(s *pace.Signal, class job.ErrorClass) hold.Failure {
	switch {
	case s.Unreachable && class == job.TLS:
		return hold.BadHandshake
	case s.Unreachable:
		return hold.Unconnected
	case isUnavailable(s), s.Status == 0 && (class == job.ConnReset || class == job.ConnClosed):
		return hold.Unavailable
	}
	return hold.Inconclusive
}

// recordedFailure is failureOf for a stored attempt.
func recordedFailure(status int, class job.ErrorClass) hold.Failure {
	unreachable := class == job.ConnectRefused || class == job.ConnectTimeout || class == job.DNS || class == job.TLS
	return failureOf(&pace.Signal{Status: status, Unreachable: unreachable}, class)
}

// earlierOutage returns since when work has waited for its target, by its stored attempts, and how the last of them failed. since is
// zero if it has not waited.
func earlierOutage(line job.Line, s *job.Snapshot) (since time.Time, last hold.Failure) {
	if line == job.Deliveries {
		if w := &s.Webhook; w.DownSince != 0 {
			return time.UnixMilli(w.DownSince), recordedFailure(w.LastStatus, w.LastError)
		}
		return time.Time{}, hold.Inconclusive
	}
	attempts := s.State.Attempts
	first := slices.IndexFunc(attempts, hasWaited)
	if first < 0 {
		return time.Time{}, hold.Inconclusive
	}
	latest := &attempts[len(attempts)-1]
	return time.UnixMilli(attempts[first].StartedAt), recordedFailure(latest.Status, latest.Error)
}

func hasWaited(a job.Attempt) bool { return a.WaitReason == waitreason.TargetDown }

// workOf describes a job or its webhook, without an attempt that is open.
func workOf(line job.Line, e job.Entry, s *job.Snapshot) hold.Work {
	r := &s.Job.Request
	tried, allowed, retries, url := s.State.Tried, s.Job.AttemptsAllowed(s.State), r.MaxRetries, r.URL
	if line == job.Deliveries {
		retries, url = job.DefaultWebhookMaxRetries, r.WebhookURL
		tried, allowed = s.Webhook.Attempts, retries+1+s.Webhook.Uncharged
	} else if s.State.Open() {
		tried--
	}
	spare := max(allowed-tried-1, 0)
	w := hold.Work{
		ID: e.ID, User: job.TenantOfUser(r.UserID).Name().Owner, Path: pathHash(url), Order: uint64(e.Order),
		Tried: tried > 0, Used: max(retries-spare, 0), Spare: spare,
	}
	if line == job.Calls {
		w.Deadline = time.UnixMilli(s.Job.Deadline)
		if attempts := s.State.Attempts; len(attempts) > 0 && !slices.ContainsFunc(attempts, hasWaited) {
			w.FailingSince = time.UnixMilli(attempts[0].StartedAt)
		}
	}
	return w
}

// pathHash identifies a URL without its query.
func pathHash(url string) uint64 {
	url, _, _ = strings.Cut(url, "?")
	h := fnv.New64a()
	for segment := range strings.SplitSeq(url, "/") {
		if !looksLikeID(segment) {
			h.Write([]byte(segment))
		}
	}
	return h.Sum64()
}

// looksLikeID reports whether a segment of a path has a digit, and is not a version such as v2.
func looksLikeID(segment string) bool {
	isVersion := len(segment) == 2 && segment[0] == 'v'
	return !isVersion && strings.ContainsAny(segment, "0123456789")
}
