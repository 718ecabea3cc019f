package session

import (
	"time"

	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// A backend does not say when its answer is complete, so the session infers that from the times of the messages.
const (
	// recentCommand is how long after a command the backend's messages count as an answer. Later ones may be periodic.
	recentCommand = 2 * time.Minute
	// answerSilence ends an answer, and firstSilence the wait for its first message.
	answerSilence = 10 * time.Second
	firstSilence  = 30 * time.Second
	// tickSilence ends an answer that outlasts recentCommand. It separates a stream of tokens from a feed that the command has subscribed to.
	tickSilence = 500 * time.Millisecond
)

// Silent reports whether the backend has ended its answer, if there was one.
func (b *backend) Silent() bool {
	if b.commandSentLast {
		return time.Since(b.commandAt) >= firstSilence
	}
	return time.Since(b.messageAt) >= answerSilence
}

// Answering reports whether the backend seems to be answering a recent command.
func (b *backend) Answering() bool {
	return b.Connected() && time.Since(b.commandAt) < recentCommand && !b.Silent()
}

// Ticking reports whether the backend's messages seem to be periodic.
func (b *backend) Ticking() bool {
	return time.Since(b.commandAt) >= recentCommand && time.Since(b.messageAt) >= tickSilence
}

// AnswerSince returns where the backend is still sending an answer that had begun at a time. The rules are those of
// Answering at that time, and of Session.RestartIfSilent now.
func (b *backend) AnswerSince(since time.Time) (host, name string, running bool) {
	began := !b.answerAt.After(since) && since.Sub(b.commandAt) < recentCommand
	return b.target.Host, b.name, b.Connected() && began && !b.Silent() && !b.Ticking()
}

// CountLoss counts a recorded marker, and the answer that it seems to have cut. After a crash, nothing shows that there was none.
func (b *backend) CountLoss(reason protocol.Reason) {
	b.Metrics.losses.WithLabelValues(string(reason)).Inc()
	if reason == protocol.ReasonRecordingInterrupted || !b.commandAt.IsZero() && !b.Silent() {
		b.Metrics.CutAnswers.Add(1)
	}
}

// LastMessage returns the time of the backend's last message.
func (b *backend) LastMessage() time.Time { return b.messageAt }

// AwaitsAnswer reports whether this process records a raw backend's answer for the session, through this socket or another.
func (s *Session) AwaitsAnswer() bool {
	h := s.holderOf(s.id)
	if h == nil {
		return false
	}
	h.mon.Lock()
	defer h.mon.Unlock()
	return h.CanOutliveClient() && h.backend.Answering()
}

// Answer is where an answer comes from: a Route and the Backend that its response has named, or else a Host.
type Answer struct{ Route, Backend, Host string }

// AnswerSince returns the answer that this socket's backend connection had begun at a time, if it still runs.
func (s *Session) AnswerSince(since time.Time) (_ Answer, running bool) {
	s.mon.Lock()
	defer s.mon.Unlock()
	host, name, running := s.backend.AnswerSince(since)
	if s.atSite() {
		return Answer{Route: host, Backend: name}, running
	}
	return Answer{Host: host}, running
}

// DismissClient closes the client's socket with code 1012. A holder keeps recording, and any other session ends.
func (s *Session) DismissClient() {
	s.mon.Lock()
	defer s.mon.Unlock()
	s.client.Drop(restarting)
}

// FollowedElsewhere reports whether a socket of another process uses the session's backend connection.
func (s *Session) FollowedElsewhere() bool {
	s.mon.Lock()
	defer s.mon.Unlock()
	return s.holder.FollowedElsewhere()
}

// RestartIfSilent ends the session if its backend is silent and no command is on its way. It reports whether the session is ending.
func (s *Session) RestartIfSilent() bool {
	s.mon.Lock()
	defer s.mon.Unlock()
	if (s.backend.Silent() || s.backend.Ticking()) && s.recorder.Idle() && !s.backend.Busy() {
		s.life.End(restarting)
	}
	return s.life.Ending()
}

// FollowsOnly reports whether the session has joined a draining holder of this process. It ends with that holder, with code 1012.
func (s *Session) FollowsOnly() bool { return s.followsOnly }
