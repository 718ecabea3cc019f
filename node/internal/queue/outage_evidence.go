package queue

import (
	"hash/fnv"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/hold"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// isPatient reports whether work has at least 4 retries, or 10 for a webhook. Other work does not wait for a target that is down.
func (t *Turn) isPatient(s *job.Snapshot) bool {
	retries, usual := t.Delivery().WebhookRetries(s.Job), job.DefaultWebhookMaxRetries
	if t.place.tenantQueue.target.q.cfg.Line == job.Calls {
		retries, usual = t.Delivery().Apply(*s).Job.Request.MaxRetries, job.DefaultMaxRetries
	}
	return retries < 0 || retries >= usual
}

func urlOf(line job.Line, j *job.Job) string {
	if line == job.Deliveries {
		return j.Request.WebhookURL
	}
	return j.Request.URL
}

// wasTried reports whether an attempt of the work has ended.
func wasTried(line job.Line, s *job.Snapshot) bool {
	if line == job.Deliveries {
		return s.Webhook.Attempts > 0 || s.Webhook.DownSince != 0
	}
	return len(s.State.Attempts) > 0
}

// failureOf classifies an attempt that has taken the given time.
func failureOf(s *pace.Signal, class job.ErrorClass, took time.Duration) hold.Failure {
	switch {
	case s.Unreachable && class == job.TLS:
		return hold.BadHandshake
	case s.Unreachable:
		return hold.Unconnected
	case s.Status == 0 && (class == job.ConnReset || class == job.ConnClosed):
		return hold.IfQuick(hold.Closed, took)
	case s.Status == 0 && class == job.Timeout:
		return hold.Ran
	case s.QueueFull || s.NoRetry:
		return hold.Inconclusive
	}
	f := hold.OfStatus(s.Status, took)
	switch {
	case s.Throttled && f != hold.Inconclusive:
		return hold.Rejected
	case !s.Throttled && s.Failed && s.RetryAfter.OK && f != hold.NoServer: // bad jobs are seldom asked to come back, so few suffice
		return hold.GaveUp
	}
	return f
}

// attemptOf describes a failed attempt. The target's other users see the error, so it has no text from a response.
func attemptOf(s *pace.Signal, class job.ErrorClass, took time.Duration) hold.Attempt {
	a := hold.Attempt{Failure: failureOf(s, class, took), Error: string(class)}
	if s.Status != 0 {
		a.Error = "upstream returned " + strconv.Itoa(s.Status)
	} else if s.Unreachable && s.ConnectError != "" {
		a.Error += ": " + s.ConnectError
	}
	return a
}

// recordedAttempt is attemptOf for a stored attempt.
func recordedAttempt(status int, class job.ErrorClass, took time.Duration) hold.Attempt {
	unreachable := class == job.ConnectRefused || class == job.ConnectTimeout || class == job.DNS || class == job.TLS
	return attemptOf(&pace.Signal{Status: status, Unreachable: unreachable}, class, took)
}

// earlierOutage returns since when work has waited for its target, by its stored attempts, and the last of them. since is zero if it
// has not waited.
func earlierOutage(line job.Line, s *job.Snapshot) (since time.Time, last hold.Attempt) {
	if line == job.Deliveries {
		if w := &s.Webhook; w.DownSince != 0 {
			return time.UnixMilli(w.DownSince), recordedAttempt(w.LastStatus, w.LastError, 0)
		}
		return since, last
	}
	attempts := s.State.Attempts
	first := slices.IndexFunc(attempts, func(a job.Attempt) bool { return a.WaitReason == waitreason.TargetDown })
	if first < 0 {
		return since, last
	}
	latest := &attempts[len(attempts)-1]
	return time.UnixMilli(attempts[first].StartedAt),
		recordedAttempt(latest.Status, latest.Error, time.Duration(latest.DurationMS)*time.Millisecond)
}

// work describes the permit's job or webhook, without an attempt that is open.
func (t *Turn) work(s *job.Snapshot) hold.Work {
	r := &s.Job.Request
	w := hold.Work{ID: t.Entry.ID, User: job.TenantOfUser(r.UserID).Name().Owner, Path: t.path, Order: uint64(t.Entry.Order)}
	w.Bytes = size(s)
	if result := s.State.Result; result != nil {
		w.Bytes += result.Length
	}
	line := t.place.tenantQueue.target.q.cfg.Line
	if w.Tried = wasTried(line, s); line == job.Deliveries {
		w.Capped, w.Spare = r.WebhookMaxRetries != nil, math.MaxInt
		if retries := t.Delivery().WebhookRetries(s.Job); retries >= 0 {
			w.Spare = max(retries+s.Webhook.Uncharged-s.Webhook.Attempts, 0)
		}
		return w
	}
	tried := s.State.Tried
	if s.State.Open() {
		tried--
	}
	w.Capped, w.Deadline = !r.DefaultRetries, time.UnixMilli(s.Job.Deadline)
	applied := t.Delivery().Apply(*s)
	w.Endures = delivery.Endures(applied.Job)
	if n := len(s.State.Attempts); n > 0 {
		applied = t.Delivery().ApplyAfter(*s, s.State.Attempts[n-1])
	}
	w.Spare = max(applied.Job.AttemptsAllowed(s.State)-tried-1, 0)
	_, w.InGrace = s.Job.Throttled(s.State, time.Now())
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
