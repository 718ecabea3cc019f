package routes

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/provider/llm"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Adopt restores the job.Call that a handoff has dropped, before this node stores the job. Quotas, the choice of a backend, a user's
// limits and usage all depend on it.
func (s *Service) Adopt(j *job.Job) {
	q := &j.Request
	route := s.Routes()[q.Route]
	sameRoute := route != nil && route.Pool == q.PoolID
	lostCall := q.Call == nil && q.Withheld == nil
	if !sameRoute || !lostCall || j.IsRecord() {
		return
	}
	_, _ = s.inspect(route, q, Client{}) // the job was accepted, so a backend decides whether it can be served
}

// AsCall returns a copy of a job without a job.Call in the form of a route's call, for counting its usage. It returns
// nil unless the job asks a route's model API for tokens.
func (s *Service) AsCall(j *job.Job) *job.Job {
	routes := s.Routes()
	mayNameModel := func() bool { return true } // most jobs stop at their path, and Inspect reads the body of the others
	if len(routes) == 0 || !llm.RunsModel(j.Request.Method, j.Request.URL, mayNameModel) {
		return nil
	}
	route := routes[j.Request.Route]
	if j.Request.Route == "" {
		route = routes.Serving(j.Request.URL)
	}
	if route == nil {
		return nil
	}
	call := *j
	call.CreatedAt = max(j.CreatedAt, min(j.Request.ExecuteAfter, time.Now().UnixMilli())) // a delay is no wait
	q := &call.Request
	encoding, _ := q.Header("Content-Encoding")
	content, release := s.decoding.Content(q.Body, encoding)
	defer release()
	q.Route = route.Name
	q.Call = route.Inspect(q, content, "", false)
	if q.Call.InputTokens == 0 {
		return nil
	}
	return &call
}
