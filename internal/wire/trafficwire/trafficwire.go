// Package trafficwire defines the body of GET /traffic, for the node and its clients.
package trafficwire

// Report describes the routes that have had requests in the last five minutes or have resumed or lost an answer, at
// all nodes of a scope. A route has an element for each region.
type Report struct {
	Routes       []Route  `json:"routes"`        // sorted by name and region
	MissingNodes []string `json:"missing_nodes"` // the members and regions that have not responded
}

// Route is the state of a route, and what has taken its backends' time.
type Route struct {
	Name   string `json:"name"`
	Region string `json:"region,omitzero"`
	// Summary describes the last minute to a person. It may contain a client's text.
	Summary string `json:"summary"`
	// Down is set if no backend works for some node.
	Down bool `json:"down,omitzero"`
	// Failing is set if most of Recent have failed, or nearly all have failed or were refused, unless ServedUsers
	// shows that only some users are affected.
	Failing bool `json:"failing,omitzero"`
	// FailureStatus is that of the latest such request, or 0 if it got no response.
	FailureStatus int `json:"failure_status,omitzero"`
	// FailingUsers and ServedUsers count the busiest users of the last minute, by whether their latest requests fail.
	FailingUsers int `json:"failing_users,omitzero"`
	ServedUsers  int `json:"served_users,omitzero"`
	// OverloadedSince is in Unix ms, or 0 while the route keeps up.
	OverloadedSince int64 `json:"overloaded_since,omitzero"`
	Waiting         int   `json:"waiting"`
	InFlight        int   `json:"in_flight"`
	Limit           Limit `json:"limit"`
	// ResumedAnswers and LostAnswers count the answers to pages whose connections have failed, since the nodes started.
	ResumedAnswers int64 `json:"resumed_answers,omitzero"`
	LostAnswers    int64 `json:"lost_answers,omitzero"`

	// Recent counts the latest requests, over 10 to 20 seconds or more if there are few.
	Recent     Counts `json:"recent"`
	LastMinute Counts `json:"last_minute"`
	// Visits is the part of LastMinute that is pages in browsers, without the bots that name themselves.
	Visits Counts `json:"visits"`

	// Total and the rows cover five minutes. The rows are sorted by demand.
	Total    Counts `json:"total"`
	Kinds    []Row  `json:"kinds"`
	Users    []Row  `json:"users"`
	Agents   []Row  `json:"agents"`
	Networks []Row  `json:"networks"`
	// History has the intervals of ten seconds in which a request has ended, oldest first.
	History []Interval `json:"history"`
}

// Limit is what delays a route's requests at its busiest node.
type Limit struct {
	// Name is max_concurrent, or the limit for which requests wait instead.
	Name          string `json:"name"`
	MaxConcurrent int    `json:"max_concurrent,omitzero"` // 0 means none; a configured one is the total of all nodes
	// Override is set if an operator's override sets the limit.
	Override bool `json:"override,omitzero"`
	// OtherWork is set if most of the work for the backend is not counted here: jobs, batches or other routes' calls.
	OtherWork bool `json:"other_work,omitzero"`
	// Throttled is set if the backend rejects requests, so that the node sends fewer than its limits allow.
	Throttled bool `json:"throttled,omitzero"`
	// RPS is the rate that the other limit allows, or 0 if that is not known.
	RPS float64 `json:"rps,omitzero"`
	// Reason explains MaxConcurrent if the node has found it itself.
	Reason string `json:"reason,omitzero"`
}

// Row counts the requests of one kind or client.
type Row struct {
	Name string `json:"name"`
	Counts
}

// Interval counts the requests that have ended in ten seconds.
type Interval struct {
	Time int64 `json:"time"` // its start, in Unix ms
	Counts
	Visits Counts `json:"visits"`
	// Kinds has the backend seconds of the top kinds.
	Kinds map[string]float64 `json:"kinds"`
}

// Counts describes requests that have ended.
type Counts struct {
	Requests int64 `json:"requests"`
	Sent     int64 `json:"sent"`     // that have reached a backend
	GaveUp   int64 `json:"gave_up"`  // whose client has left after at least a second without a response
	Rejected int64 `json:"rejected"` // by the node, at one of its limits
	// Failed counts those that have got a status of 5xx from a backend, or an error in place of its response.
	Failed int64 `json:"failed,omitzero"`
	// Refused counts those that have got a 4xx, unless that is an ordinary answer or a visitor of a site has got it.
	Refused int64 `json:"refused,omitzero"`
	// Delayed and WaitSeconds cover the other requests: those that have waited at least a second, and the sum of all waits.
	Delayed     int64   `json:"delayed"`
	WaitSeconds float64 `json:"wait_seconds"`

	BackendSeconds float64 `json:"backend_seconds"`
	// SlowestSeconds is the longest time that a backend took to begin a response. It leaves out model calls and known long polls.
	SlowestSeconds float64 `json:"slowest_seconds,omitzero"`
	// UnsentSeconds estimates the backend time of the requests that gave up or were rejected before they were sent.
	UnsentSeconds float64 `json:"unsent_seconds"`
}

// Add adds other to c.
func (c *Counts) Add(other *Counts) {
	c.Requests += other.Requests
	c.Sent += other.Sent
	c.GaveUp += other.GaveUp
	c.Rejected += other.Rejected
	c.Failed += other.Failed
	c.Refused += other.Refused
	c.Delayed += other.Delayed
	c.WaitSeconds += other.WaitSeconds
	c.BackendSeconds += other.BackendSeconds
	c.SlowestSeconds = max(c.SlowestSeconds, other.SlowestSeconds)
	c.UnsentSeconds += other.UnsentSeconds
}

// Demand returns the backend seconds that all requests would have taken.
func (c *Counts) Demand() float64 { return c.BackendSeconds + c.UnsentSeconds }

// MeanCost returns the backend seconds of a request that was sent.
func (c *Counts) MeanCost() float64 { return c.BackendSeconds / float64(max(c.Sent, 1)) }

// MeanWait returns the wait in seconds of a request that has neither given up nor been rejected.
func (c *Counts) MeanWait() float64 {
	return c.WaitSeconds / float64(max(c.Requests-c.GaveUp-c.Rejected, 1))
}
