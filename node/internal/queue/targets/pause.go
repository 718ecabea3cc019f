package targets

import (
	"context"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// Pause pauses or resumes the targets at a host. A paused target still accepts jobs, but the job queue sends none of them.
// The pause is stored as an override, so it survives a restart. A resume also calls EndWaits.
func (s *Service) Pause(ctx context.Context, host string, paused bool) error {
	err := s.submit(ctx, update{host: host, edit: func(o *store.Override) { o.Paused = paused }})
	if err != nil || paused {
		return err
	}
	return s.EndWaits(ctx, host)
}

// EndWaits ends the waits that a host has asked for, as a target or as a receiver.
func (s *Service) EndWaits(ctx context.Context, host string) error {
	s.jobs.EndWaits(host)
	s.webhooks.EndWaits(host)
	if s.Resumed == nil {
		return nil
	}
	if err := s.Resumed(ctx, host); err != nil {
		return &fault.Error{Kind: fault.Unavailable, Detail: "the host is resumed, but some of its retries still wait", RetryAfter: time.Second, Err: err}
	}
	return nil
}

// PauseState returns whether a host is paused, and its requests in flight.
func (s *Service) PauseState(host string) (paused bool, inFlight int) {
	for _, t := range s.Target(host) {
		inFlight += t.InFlight
	}
	return s.policy.override(host).Paused, inFlight
}

// PendingWebhooks returns how many webhooks wait for a host.
func (s *Service) PendingWebhooks(host string) (n int) {
	for _, receiver := range job.TargetsAt(host) {
		n += s.webhooks.Load(job.Lane{Target: receiver}).TargetBacklog
	}
	return n
}
