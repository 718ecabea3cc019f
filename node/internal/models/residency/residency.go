// Package residency keeps calls at the servers that have their model in memory. It is for servers such as Ollama, which load a model
// on demand and may evict another one for it.
//
// A model spreads to a further server when its calls would wait longer than the load takes, and that server's own models are in less
// demand. The package has no clock, lock or goroutine.
package residency

import (
	"cmp"
	"time"
)

const (
	// A load takes startTime, plus the time to read the model from an SSD.
	startTime, bytesPerSecond = time.Second, 1e9
	// A load is negligible beside a time that is negligibleFactor times as long.
	negligibleFactor = 10
	// reportTTL bounds how long the node misses an expired model, or one that another client has loaded.
	reportTTL = 10 * time.Second
)

// Server is the state of one server. The zero Server has no model loaded.
type Server struct {
	sizes    map[string]int64 // the loaded models in bytes, as reported
	reportAt time.Time        // when the next report is due
	loads    int              // the calls in flight that have caused a load
	// latest is the model of the latest call. Ollama reports models with the same weights under only one of their names.
	latest string

	inFlight int
	usedAt   time.Time     // the latest start or end of a call
	waited   time.Duration // by the latest call, before it was sent
	perCall  time.Duration // a moving average of the time by which a call delays those behind it
}

// Has reports whether the server has a model in memory, or is loading it.
func (s *Server) Has(model string) bool {
	_, reported := s.sizes[model]
	return reported || s.latest == model
}

// Unknown reports whether the server has had neither a report nor a call.
func (s *Server) Unknown() bool { return s.sizes == nil && s.usedAt.IsZero() }

func (s *Server) empty() bool { return len(s.sizes) == 0 && s.latest == "" }

// ReportDue reports whether the caller should now ask the server for its loaded models, and pass them to SetReport.
func (s *Server) ReportDue(now time.Time) bool {
	if s.loads > 0 || now.Before(s.reportAt) {
		return false
	}
	s.reportAt = now.Add(reportTTL)
	return true
}

// Invalidate makes a report due.
func (s *Server) Invalidate() { s.reportAt = time.Time{} }

// SetReport records the sizes of the loaded models. It ignores a report that has become invalid since ReportDue.
func (s *Server) SetReport(sizes map[string]int64) {
	if s.reportAt.IsZero() {
		return
	}
	if s.sizes = sizes; len(sizes) == 0 && s.inFlight == 0 {
		s.latest = ""
	}
}

// Use is a call at a server. The zero Use is no call.
type Use struct {
	server   *Server
	started  time.Time
	position int // among the calls in flight, from 1
	loads    bool
}

// Start records a call. Until the next report, its load is assumed to evict all other models.
func (s *Server) Start(model string, waited time.Duration, now time.Time) Use {
	s.inFlight++
	u := Use{server: s, started: now, position: s.inFlight, loads: !s.Has(model)}
	if u.loads {
		s.loads++
		s.sizes = nil
		s.Invalidate()
	}
	s.latest, s.usedAt, s.waited = model, now, waited
	return u
}

// End records the end of the call.
func (u Use) End(served bool, now time.Time) {
	s := u.server
	if s == nil {
		return
	}
	s.inFlight--
	s.usedAt = now
	if u.loads {
		s.loads--
	}
	switch {
	case !served && s.inFlight == 0: // the load may have failed
		s.latest = ""
	case served && !u.loads:
		s.perCall = (s.perCall + now.Sub(u.started)/time.Duration(u.position)) / 2
	}
}

// ShouldRelieve reports whether s should load a model that holder has, for a call that has waited for the given time.
func (s *Server) ShouldRelieve(holder *Server, model string, waited time.Duration, now time.Time) bool {
	load := startTime + time.Duration(float64(holder.sizes[model])/bytesPerSecond*float64(time.Second))
	wait := waited + holder.queueTime()
	var idle time.Duration
	if s.inFlight == 0 {
		idle = now.Sub(s.usedAt)
	}
	switch {
	case s.empty(), idle >= negligibleFactor*load:
		return holder.inFlight > 0
	case idle >= 2*load: // the model that it evicts must be loaded again
		return wait >= 2*load
	}
	return wait >= negligibleFactor*load+2*(s.waited+s.queueTime()) && 2*s.inFlight < holder.inFlight
}

// queueTime estimates the wait within the server. The first call does not count, because it may be about to end.
func (s *Server) queueTime() time.Duration { return time.Duration(max(s.inFlight-1, 0)) * s.perCall }

// Compare orders servers by what a load would disturb, the least first.
func Compare(a, b *Server) int {
	return cmp.Or(cmp.Compare(a.inFlight, b.inFlight), cmp.Compare(len(a.sizes), len(b.sizes)), a.usedAt.Compare(b.usedAt))
}
