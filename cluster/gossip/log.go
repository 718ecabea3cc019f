package gossip

import (
	"bytes"
	"log"
	"log/slog"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/internal/ratelog"
)

// Values of the reason label for dropped gossip.
const (
	dropUndecryptable = "undecryptable"
	dropOverflow      = "overflow"
	dropForeign       = "foreign"
	dropMalformed     = "malformed"
	dropUntrusted     = "untrusted"
)

// logInterval is the minimum time between log lines of one kind. The limit is needed because anyone can send packets to the port.
const logInterval = 10 * time.Second

// logAdapter converts memberlist's text log to slog. It also counts dropped messages, which memberlist reports only in its log.
type logAdapter struct {
	logger  *slog.Logger
	dropped *prometheus.CounterVec

	// mu guards limiters, which has one entry per kind of line.
	mu       sync.Mutex
	limiters map[string]*ratelog.Limiter
}

func newLogAdapter(l *slog.Logger, dropped *prometheus.CounterVec) *log.Logger {
	return log.New(&logAdapter{logger: l, dropped: dropped, limiters: make(map[string]*ratelog.Limiter)}, "", 0)
}

func (s *logAdapter) Write(line []byte) (int, error) {
	level, text := parseLine(line)
	if level == slog.LevelDebug {
		s.logger.Debug("gossip", "text", text)
		return len(line), nil
	}
	reason := dropReason(text)
	if reason == "" {
		if more, ok := s.allow(kind(text)); ok {
			s.logger.Info("gossip", "text", text, "more_since_last_time", more)
		}
		return len(line), nil
	}
	s.dropped.WithLabelValues(reason).Inc()
	if more, ok := s.allow(reason); ok {
		s.logger.Warn("gossip was dropped", "reason", reason, "text", text, "more_since_last_time", more)
	}
	return len(line), nil
}

// allow reports whether a line of this kind may be logged now, and how many were suppressed since the last one.
func (s *logAdapter) allow(kind string) (suppressed int64, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.limiters[kind] == nil {
		s.limiters[kind] = new(ratelog.Limiter)
	}
	return s.limiters[kind].Allow(logInterval)
}

// kind returns the first two words of a memberlist log line, which identify its format string.
func kind(text string) string {
	first, rest, _ := strings.Cut(text, " ")
	second, _, _ := strings.Cut(rest, " ")
	return first + " " + second
}

// parseLine parses "[LEVEL] memberlist: text". Warnings and errors map to the info level, and everything else to debug.
func parseLine(line []byte) (slog.Level, string) {
	text := string(bytes.TrimSpace(line))
	level := slog.LevelDebug
	if word, rest, ok := strings.Cut(text, "] "); ok && strings.HasPrefix(word, "[") {
		text = rest
		if word == "[ERR" || word == "[ERROR" || word == "[WARN" {
			level = slog.LevelInfo
		}
	}
	return level, strings.TrimPrefix(text, "memberlist: ")
}

// dropReason returns the drop reason that a memberlist log line reports, or "" if it reports no drop. The patterns match
// memberlist v0.7.0, and the tests trigger them.
func dropReason(text string) string {
	for _, r := range []struct {
		reason string
		words  []string
	}{
		{dropUntrusted, []string{untrustedText}},
		{dropForeign, []string{foreignText}},
		{dropUndecryptable, []string{
			"Decrypt packet failed", "could decrypt the message", "encryption is configured but", "encryption is not configured",
			"unsupported encryption version", "too small to decrypt", "cannot decrypt",
		}},
		{dropOverflow, []string{"queue full", "Too many pending"}},
		{dropMalformed, []string{
			"ailed to decode", "ailed to decompress", "ailed to receive", "ailed to read remote state", "label header", "decode label", "unacceptable label", "truncated",
			"not supported", "nvalid msgType", "missing message type", "Vsn is not present", "protocol version", "invalid checksum", "push/pull merge",
			"too short", "exceeds limit", badAddressText,
		}},
	} {
		for _, w := range r.words {
			if strings.Contains(text, w) {
				return r.reason
			}
		}
	}
	return ""
}
