package routes

import (
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/userlimit"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// UserLimit returns the limit of its user that delays a queued job, or waitreason.None. The error is that of
// userlimit.Policy.Exhausted.
func (s *Service) UserLimit(j *job.Job) (waitreason.Reason, error) {
	if err := s.cfg.Users.Exhausted(userlimit.KeyOf(&j.Request), j.Request.Call, time.Now()); err != nil {
		return waitreason.UserTokensPerDay, err
	}
	return s.userReason(j.Lane(), j.ID), nil
}

func (s *Service) userReason(lane job.Lane, id job.ID) waitreason.Reason {
	if reason, _ := s.cfg.Queue.WaitReason(lane, id, time.Now()); reason.LimitsUser() {
		return reason
	}
	return waitreason.None
}

// checkDailyTokens returns a fault if the call's user has reached tokens_per_day.
func (w *waiter) checkDailyTokens(now time.Time) error {
	if w.user == "" {
		return nil
	}
	return w.service.cfg.Users.Exhausted(userlimit.Key{Route: w.route.Name, User: w.user}, w.call, now)
}

// userLimitNote returns the end of a rejection's message if a limit of its user delays the call, and otherwise "".
func (w *waiter) userLimitNote() string {
	if reason := w.service.userReason(w.lane, w.id); reason != waitreason.None {
		return "; it waits for " + reason.String()
	}
	return ""
}
