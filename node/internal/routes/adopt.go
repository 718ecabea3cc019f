package routes

import "github.com/aquifer-fleet/aquifer/node/job"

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
