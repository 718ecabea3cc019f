package revocation

import "time"

// stream is an open event stream.
type stream struct {
	user     string
	openedAt int64 // Unix ms
	end      func()
}

// OnRevoked calls end in a new goroutine as soon as EndsCall is true for an event stream that was requested at the given time. The caller
// must call stop when the stream has ended. A nil List never calls end.
func (l *List) OnRevoked(user string, requested time.Time, end func()) (stop func()) {
	if l == nil {
		return func() {}
	}
	s := &stream{user, requested.UnixMilli(), end}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.streams[s] = struct{}{}
	l.endIfRevoked(s)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		delete(l.streams, s)
	}
}

// endStreams ends the streams of revoked users. The caller holds l.mu.
func (l *List) endStreams() {
	for s := range l.streams {
		l.endIfRevoked(s)
	}
}

func (l *List) endIfRevoked(s *stream) {
	if r := l.recordOf(s.user); r.UserToken && r.covers(s.openedAt) {
		delete(l.streams, s)
		go s.end()
	}
}
