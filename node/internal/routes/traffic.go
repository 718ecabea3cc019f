package routes

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net/http"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/trafficwire"
	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/queue"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/accesslog"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/web/traffic"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// describeTraffic returns what is known of a request when it arrives.
func describeTraffic(route *routing.Route, q *job.Request) traffic.Request {
	described := traffic.Request{Method: q.Method, Target: strings.TrimPrefix(q.URL, route.URL), Name: routing.ModelOf(q.Call), User: q.UserID}
	described.UserAgent, _ = q.Header("User-Agent")
	if q.Call.Navigation {
		accept, _ := q.Header("Accept")
		described.Page = strings.HasPrefix(accept, "text/html")
	}
	if q.Call.Computes {
		described.Name = "git fetch"
	}
	return described
}

// noteOutcome prepares the record of a request whose wait is over. Another node counts one that moves there.
func (w *waiter) noteOutcome(ctx context.Context, res Result, err error) {
	w.counts = !res.Movable && !res.Replayed
	timing := w.timingAt(time.Now())
	w.traffic.Wait, w.traffic.Response = timing.Wait, timing.AtBackend
	w.traffic.Left, w.traffic.Rejected = ctx.Err() != nil && res.Response == nil, res.rejected(err)
	w.traffic.Responded = res.Response != nil
	w.traffic.Unreached = err != nil && couldNotConnect(err)
	_, noResponse := errors.AsType[*TargetError](err)
	if res.Response != nil {
		w.traffic.Status = res.Response.Status
	}
	w.traffic.Failed = noResponse || w.traffic.Status >= http.StatusInternalServerError
	visitor := w.call.UserQuota && w.call.Plain // scanners get a site's 4xx all night
	w.traffic.Refused = !visitor && traffic.Refuses(w.traffic.Status, w.traffic.Method, !w.call.Plain)
}

// recordTraffic counts a request that has ended. guest is nil unless it is a web request that was queued.
func (w *waiter) recordTraffic(ctx context.Context, guest *queue.Guest) {
	if !w.counts {
		return
	}
	s, q, name, now := w.service, &w.traffic, w.route.Name, time.Now()
	atBackend := w.timingAt(now).AtBackend
	if q.Sent = atBackend > 0; w.endStream == nil { // a standing stream takes no worker
		q.Work = atBackend
	}
	if guest != nil {
		if kind, work := guest.Cost(); kind != nil {
			q.Kind, q.Work = kind, work
		}
	} else if w.call.URL.ID != 0 { // a plain call under /via/, or a web request that was rejected at once
		q.Kind = s.cfg.Queue.KindOf(w.route.Target(), &w.call.URL)
	}
	if q.Left && q.Method == http.MethodGet && !q.Page && pollURL.MatchString(q.Target) { // a fixed limit recognizes no long poll
		q.Work = 0
	}
	recorder := s.traffic.of(name)
	kind, watch := recorder.Record(q, now)
	if watch {
		s.watchOverload(name, recorder)
	}
	if entry := accesslog.EntryOf(ctx); entry != nil {
		entry.Kind = kind
	}
}

// watchOverload logs when an overload of a route starts and ends.
func (s *Service) watchOverload(name string, recorder *traffic.Recorder) {
	time.AfterFunc(traffic.CheckInterval, func() {
		if s.webStopped.Err() != nil {
			return
		}
		change, again := recorder.Check(time.Now())
		if change.Started || change.Ended {
			s.logOverload(name, recorder, change)
		}
		if again {
			s.watchOverload(name, recorder)
		}
	})
}

func (s *Service) logOverload(name string, recorder *traffic.Recorder, change traffic.Change) {
	report := traffic.Merge([]trafficwire.Route{recorder.Report(time.Now())})[0]
	kind, client := traffic.Causes(&report)
	log := s.cfg.Logger.With("route", name, "top_kind", kind, "top_client", client)
	if change.Ended {
		log.Warn("overload ended", "seconds", math.Round(change.Duration.Seconds()), "gave_up", change.GaveUp)
		return
	}
	minute := &report.LastMinute
	log.Warn("overload started", "delayed", minute.Delayed, "gave_up", minute.GaveUp, "rejected", minute.Rejected)
}

// Traffic returns the reports of the routes that have had requests at this node lately, for traffic.Merge.
func (s *Service) Traffic() (reports []trafficwire.Route) {
	waiting, inFlight := s.activeCalls()
	for name, route := range s.Routes() {
		recorder, now := s.traffic.of(name), time.Now()
		report := recorder.Report(now)
		report.Name, report.Waiting, report.InFlight = name, len(waiting[name]), len(inFlight[name])
		if report.Waiting == 0 && recorder.Recovered(report.InFlight, now) {
			report.OverloadedSince = 0
		}
		report.ResumedAnswers, report.LostAnswers = s.Answers().Counts(name)
		report.Down = s.isDown(route)
		busy := report.Total.Requests+report.ResumedAnswers+report.LostAnswers > 0 || report.Waiting+report.InFlight > 0
		if busy || report.Down {
			report.Limit = s.limitOf(route, report.Waiting > 0)
			report.Limit.Throttled = s.throttledWithin(route, time.Minute) && !isBinding(report.Limit, report.InFlight)
			report.Limit.OtherWork = s.hasOtherWork(route, report.Waiting+report.InFlight)
			reports = append(reports, report)
		}
	}
	return reports
}

// limitOf returns what delays the requests of a route.
func (s *Service) limitOf(route *routing.Route, waiting bool) trafficwire.Limit {
	view, _, _ := s.cfg.Queue.View(route.Target(), 0) // zero for an unused target
	slots := view.Limits.MaxConcurrent
	limit := trafficwire.Limit{Name: waitreason.LimitConcurrency, MaxConcurrent: int(slots.Value)}
	switch slots.Source {
	case pace.SourceConfigured:
	case pace.SourceAuto:
		limit.Reason = slots.Reason
	default:
		limit.Reason = "the backend has set it with " + slots.Source
	}
	if route.Pool != "" {
		s.addPoolLimit(&limit, route.Pool)
	}
	if waiting {
		b := s.cfg.Queue.Forecast(route.Target()).Bottleneck
		limit.Name = cmp.Or(b.Reason.String(), b.Limit, limit.Name)
		if limit.Name == b.Limit && b.Limit != waitreason.LimitConcurrency {
			limit.RPS = b.RPS
		}
	}
	return limit
}

// hasOtherWork reports whether the calls of a route's waiting clients are the smaller part of its target's backlog.
func (s *Service) hasOtherWork(route *routing.Route, calls int) bool {
	const margin = 5 // the two are read at different moments
	view, _, _ := s.cfg.Queue.View(route.Target(), 0)
	return view.Backlog > 2*calls+margin
}

// isBinding reports whether a limit of the node delays the requests, and not the backend's rejections.
func isBinding(limit trafficwire.Limit, inFlight int) bool {
	switch limit.Name {
	case waitreason.LimitConcurrency:
		return limit.MaxConcurrent > 0 && inFlight >= limit.MaxConcurrent
	case waitreason.Slowdown.String(), waitreason.RetryAfter.String(), waitreason.Backoff.String():
		return false
	}
	return true
}

// addPoolLimit adds the reason for the automatic limit of a pool's busiest backend, unless the pool's own limit is lower.
func (s *Service) addPoolLimit(limit *trafficwire.Limit, pool string) {
	sum, most, reason := 0, -1, ""
	for _, b := range s.cfg.Pools.Backends(pool, nil) {
		if sum += b.MaxConcurrent; b.AutoReason != "" && b.InFlight > most {
			most, reason = b.InFlight, b.AutoReason
		}
	}
	if ownIsLower := 2*limit.MaxConcurrent < sum; reason != "" && !ownIsLower { // the two are read at different moments
		limit.Reason = reason
	}
}
