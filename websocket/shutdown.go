package websocket

import (
	"cmp"
	"context"
	"math"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/websocket/internal/session"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// answerPollInterval is how often a drain checks whether an answer has ended.
const answerPollInterval = 250 * time.Millisecond

// longAnswerWait is when a drain logs why it still waits.
const longAnswerWait = time.Minute

// phase is how far the shutdown has come.
type phase int

const (
	serving phase = iota
	draining
	aborting
)

// drainPlan is how endSessions ends the sessions. Shutdown and Config.AnswerDeadline describe the fields.
type drainPlan struct {
	grace, closeTimeout time.Duration
	answerDeadline      func() (deadline time.Time, hasPeer bool)
}

// Shutdown rejects new handshakes and sends server_draining to every client. After grace it closes the sockets with code 1012,
// and after a further closeTimeout it cuts those that are left. Config.AnswerDeadline can give raw backends more time. Shutdown does
// not block: the channel is closed when the last session has ended. Further calls return the same channel.
func (s *Server) Shutdown(grace, closeTimeout time.Duration) <-chan struct{} {
	s.mu.Lock()
	first := s.phase == serving
	if first {
		s.phase, s.graceEnd = draining, time.Now().Add(grace)
		s.checkStopped()
	}
	s.mu.Unlock()
	if !first {
		return s.lifetime.Done()
	}
	wait := s.endSessions(s.lifetime, drainPlan{grace, closeTimeout, s.cfg.AnswerDeadline})
	go func() {
		wait()
		if ctxtime.Sleep(s.lifetime, closeTimeout) {
			s.abort()
		}
	}()
	return s.lifetime.Done()
}

// RestartSessions ends the current sessions as Shutdown does, but the server goes on accepting handshakes. Raw backends can finish
// their answers until deadline. It returns when all sessions have begun to close, or ctx has ended.
func (s *Server) RestartSessions(ctx context.Context, grace time.Duration, deadline time.Time) {
	s.endSessions(ctx, drainPlan{grace, s.cfg.StoreTimeout, func() (time.Time, bool) { return deadline, true }})()
}

// Answer is where a backend's answer comes from.
type Answer = session.Answer

// AnswersSince returns the answers that had begun at a time and still run, by the rule with which Shutdown waits.
func (s *Server) AnswersSince(since time.Time) (running []Answer) {
	for _, r := range s.relays() {
		if sess, isSession := r.(*session.Session); isSession {
			if answer, ok := sess.AnswerSince(since); ok {
				running = append(running, answer)
			}
		}
	}
	return running
}

// endSessions ends the current sessions and bridges as Shutdown does, but does not reject handshakes. wait returns when all have
// begun to close. If ctx ends, the clients get their 1012 at once, and the answering backends stay connected like any that are held.
func (s *Server) endSessions(ctx context.Context, plan drainPlan) (wait func()) {
	deadline, hasPeer := plan.answerDeadline()
	// Only a client that returns through another server reveals that server. It gets the second half of the grace for that, so
	// that a lone server stops no later.
	seeksPeer := s.cfg.SharedStore && !hasPeer && time.Until(deadline) > plan.grace+plan.closeTimeout
	answers, stopWaiting := context.WithTimeout(ctx, cmp.Or(s.cfg.MaxAnswerWait, math.MaxInt64))
	var group sync.WaitGroup
	for _, r := range s.relays() {
		sess, isSession := r.(*session.Session)
		grace := plan.grace
		if seeksPeer && isSession && sess.AwaitsAnswer() {
			grace /= 2
		}
		r.Drain(drainingStatus(grace))
		group.Go(func() {
			ctxtime.Sleep(ctx, grace)
			if isSession && sess.AwaitsAnswer() {
				plan.awaitAnswer(answers, sess, plan.grace-grace)
				if ctx.Err() != nil {
					sess.DismissClient()
					return
				}
			}
			r.Restart()
			time.AfterFunc(plan.closeTimeout, r.Abort)
		})
	}
	warning := time.AfterFunc(max(longAnswerWait, plan.grace+plan.closeTimeout), func() {
		s.cfg.Logger.Warn("still waiting for websocket backends to finish their answers; " +
			"if they send feeds, shorten the wait with AQUIFER_WS_DRAIN_ANSWER_SECONDS")
	})
	return func() {
		group.Wait()
		warning.Stop()
		stopWaiting()
	}
}

// awaitAnswer lets a session record the rest of an answer, if its client can follow through another server.
func (p drainPlan) awaitAnswer(ctx context.Context, sess *session.Session, graceLeft time.Duration) {
	if graceLeft > 0 {
		sess.DismissClient()
		ctxtime.Sleep(ctx, graceLeft)
	}
	deadline, hasPeer := p.answerDeadline()
	if !hasPeer && !sess.FollowedElsewhere() {
		return
	}
	for ; time.Until(deadline) > p.closeTimeout+answerPollInterval; deadline, _ = p.answerDeadline() {
		sess.DismissClient()
		if sess.RestartIfSilent() || !ctxtime.Sleep(ctx, answerPollInterval) {
			return
		}
	}
}

func drainingStatus(grace time.Duration) protocol.Envelope {
	return protocol.Envelope{
		Type: protocol.TypeStatus, State: protocol.StateServerDraining, Reason: protocol.ReasonDraining, RetryAfterMS: grace.Milliseconds(),
	}
}

// abort cuts the sockets that have opened during the shutdown.
func (s *Server) abort() {
	s.mu.Lock()
	s.phase = aborting
	s.mu.Unlock()
	for _, r := range s.relays() {
		r.Abort()
	}
}

// accepts reports whether the shutdown allows a handshake. After the grace, it allows a follower of an answer that no other server
// can read.
func (s *Server) accepts(follower bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.acceptsLocked(follower)
}

func (s *Server) acceptsLocked(follower bool) bool {
	if s.phase == draining && follower {
		return !s.cfg.SharedStore && len(s.clients) > 0 && !time.Now().Before(s.graceEnd)
	}
	return s.phase == serving
}

// relays returns the clients whose handshake is complete.
func (s *Server) relays() (list []relay) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.clients {
		if c.relay != nil {
			list = append(list, c.relay)
		}
	}
	return list
}

// checkStopped completes the shutdown if no client is left. s.mu is held.
func (s *Server) checkStopped() {
	if s.phase != serving && len(s.clients) == 0 {
		s.stop()
	}
}
