package targets

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/queue"
)

// Service changes a Policy and applies each change to the queues. It implements api.Targets and is safe for concurrent use.
type Service struct {
	// Resumed, unless nil, ends a host's waits outside the queues. It must be set before the first Pause.
	Resumed func(ctx context.Context, host string) error
	// Answers, unless nil, counts the answers without a slot that a host had begun at a time, and still sends. They are
	// in
	// flight while the host is paused. It must be set before the first request.
	Answers func(host string, since time.Time) int
	// NodeID and Region name this node in the division of a limit.
	NodeID, Region string

	policy         *Policy
	jobs, webhooks *queue.Queue

	// writing is a one-slot semaphore that serializes override writes. Overrides therefore take effect in the order in which
	// they are stored, and a request that times out while waiting for the slot has changed nothing.
	writing chan struct{}
	// changed wakes Run, because a new override may expire before the ones that Run is waiting for.
	changed chan struct{}
}

// NewService returns a Service for the two queues that read policy.
func NewService(policy *Policy, jobs, webhooks *queue.Queue) *Service {
	return &Service{policy: policy, jobs: jobs, webhooks: webhooks, writing: make(chan struct{}, 1), changed: make(chan struct{}, 1)}
}

// Reload replaces the limits from the YAML file. Overrides stay in effect.
func (s *Service) Reload(targets, webhooks Targets) {
	s.change(func(p *Policy) {
		p.targets, p.webhooks, p.ports = targets, webhooks, newPortMismatches(targets)
		p.listPools()
	})
}

// change edits the policy under its lock, and applies the result to the queues.
func (s *Service) change(edit func(*Policy)) {
	s.policy.mu.Lock()
	edit(s.policy)
	s.policy.changes++
	s.policy.mu.Unlock()
	s.reconfigure(nil)
}

// reconfigure makes the queues read the policy again. The queues clear the slowdowns of tenants at each host whose
// settings have changed, and at each host for which reset returns true. reset may be nil.
func (s *Service) reconfigure(reset func(host string) bool) {
	s.jobs.Reconfigure(reset)
	s.webhooks.Reconfigure(reset)
}
