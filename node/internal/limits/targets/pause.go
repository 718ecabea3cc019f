package targets

import (
	"context"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// Pause pauses or resumes the targets at a host. A paused target still accepts jobs, but the job queue sends none of them.
// The pause is stored as an override, so it survives a restart.
func (s *Service) Pause(ctx context.Context, host string, paused bool) error {
	return s.submit(ctx, update{host: host, edit: func(o *store.Override) { o.Paused = paused }})
}

// PauseState returns whether a host is paused, and its requests in flight.
func (s *Service) PauseState(host string) (paused bool, inFlight int) {
	for _, t := range s.Target(host) {
		inFlight += t.InFlight
	}
	return s.policy.override(host).Paused, inFlight
}
