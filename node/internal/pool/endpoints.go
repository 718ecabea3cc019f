package pool

import (
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
)

// A server of models often lacks a part of a provider's API, such as files or responses. A member's endpoints are learned for each
// API key and model, because a provider also responds with 404 if a model does not support an endpoint.

// endpoint is what a member's responses have shown about a placement.Call.Endpoint.
type endpoint struct {
	served       bool // a 404 is then about the request itself
	refusedUntil time.Time
}

func (m *member) endpoint(call *placement.Call, now time.Time) endpoint {
	if q := m.quotas.find(call, now); q != nil {
		return q.endpoints[call.Endpoint]
	}
	return endpoint{}
}

func (m *member) setEndpoint(call *placement.Call, e endpoint, now time.Time) {
	q := m.quotas.use(call, now)
	if q.endpoints == nil {
		q.endpoints = make(map[string]endpoint)
	}
	q.endpoints[call.Endpoint] = e
}

// refusesEndpoint reports whether the member has lately refused the endpoint of a call.
func (m *member) refusesEndpoint(call *placement.Call, now time.Time) bool {
	return now.Before(m.endpoint(call, now).refusedUntil)
}
