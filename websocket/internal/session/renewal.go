package session

import (
	"context"
	"time"
)

// renewalRetry is the longest wait after a renewal has failed.
const renewalRetry = 10 * time.Second

// startRenewals keeps the transcript from expiring until the session is discarded. The caller holds the monitor.
func (s *Session) startRenewals(epoch uint64) {
	interval := s.Store.TTL() / 3
	age := max(time.Since(time.UnixMilli(int64(epoch))), 0) // an old transcript may be about to expire
	s.renewal = time.AfterFunc(interval-age, func() {
		s.mon.Lock()
		defer s.mon.Unlock()
		err := s.storeCall(s.Live, func(ctx context.Context) error { return s.Store.Renew(ctx, s.id) })
		switch {
		case s.life.Storing.Err() != nil:
		case err != nil:
			s.Warn("websocket transcript not renewed", "error", err)
			s.renewal.Reset(min(interval, renewalRetry))
		default:
			s.renewal.Reset(interval)
		}
	})
}
