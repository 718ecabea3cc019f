package pace

import (
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/congestion"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/quota"
)

// Served is the work behind a response. The zero value means that the response was not read to its end.
type Served struct {
	Complete bool
	// Tokens is the size of the work in output tokens, or 0 if it is unknown.
	Tokens float64
	// FirstByte is the time until the first byte of a stream's body, or 0 if the response is not a stream.
	FirstByte time.Duration
	// Bytes is the size of a plain call's response. No limit depends on it.
	Bytes int64
}

// Sample returns what the attempt says about the target's capacity.
func (s *Signal) Sample() (sample adaptive.Sample) {
	rejected := s.Throttled && !s.Exhausted && !s.OfUser
	switch {
	case s.TimedOut, rejected, s.Failed && s.Status == http.StatusServiceUnavailable:
		sample = adaptive.Sample{Outcome: adaptive.Overloaded, Tenant: s.Tenant}
	case s.Served.Complete && s.Status >= http.StatusOK && s.Status < http.StatusBadRequest && !s.HungUp:
		return adaptive.Sample{Outcome: adaptive.Served, Tokens: s.Served.Tokens, FirstByte: s.Served.FirstByte, Tenant: s.Tenant}
	}
	if sample.HungUp = s.HungUp; !s.HungUp && !s.TimedOut {
		sample.Broke = s.Status == http.StatusBadGateway || s.Status == 0 && s.Failed
		sample.Failed = sample.Broke || rejected || s.Status >= http.StatusInternalServerError
		sample.RateLimited = rejected && s.Status < http.StatusInternalServerError
	}
	return sample
}

// trial is a dispatch from which an adaptive limit learns.
type trial struct {
	limit  *adaptive.Limits
	ticket adaptive.Ticket
	// countsRejections is set if the operator has asked for the limit. Otherwise a rejection may be that of one API key's quota.
	countsRejections bool
}

// startTrial returns nil unless an adaptive limit applies to the dispatch. d may be nil.
func (b *Budget) startTrial(background bool, d *quota.Demand, now time.Time) *trial {
	switch {
	case background && b.limitsBackground():
		return &trial{b.adaptive, b.adaptive.StartBackground(now), b.settings.Adaptive}
	case d != nil && d.Subject != 0: // the caller applies PlainLimit
	case b.settings.Adaptive:
		return &trial{b.adaptive, b.adaptive.Start(now), true}
	}
	return nil
}

// end does nothing if t is nil.
func (t *trial) end(sig *Signal, now time.Time) {
	if t == nil {
		return
	}
	var sample adaptive.Sample
	if t.countsRejections || !sig.Throttled {
		sample = sig.Sample()
	}
	t.limit.Done(t.ticket, sample, now)
}

// PlainLimit returns the adaptive limit of plain calls, or nil if there is none. The caller must apply it to the jobs with a
// Price.Subject, and send its pings.
func (b *Budget) PlainLimit() *congestion.Plain {
	if b.settings.Adaptive || b.settings.AdaptivePlain {
		return &b.adaptive.Plain
	}
	return nil
}

// PlainBasis returns what the node has learned about the limits of the target's plain calls.
func (b *Budget) PlainBasis(now time.Time) congestion.Basis {
	hinted := b.learned.concurrency.value > 0 || b.Rate() < b.settings.RPS
	switch {
	case hinted, b.reportsQuota:
		return congestion.OtherLimit
	case b.PlainLimit() != nil:
		return b.adaptive.Plain.Basis(now)
	case b.hasResponded:
		return congestion.PingsAlone
	}
	return congestion.Untried
}

// limitsOnlyPlain reports whether plain calls are in flight under Settings.AdaptivePlain.
func (b *Budget) limitsOnlyPlain() bool {
	return b.settings.AdaptivePlain && b.adaptive.Plain.InFlight() > 0 && !b.adaptive.Plain.Ineligible()
}

// RaiseAdaptive lifts the adaptive concurrency limit, if there is one, to a value that the target is known to have room for.
func (b *Budget) RaiseAdaptive(least int) {
	if b.settings.Adaptive {
		b.adaptive.RaiseTo(least)
	}
}

// ServerLimit returns the adaptive limit of model calls, or nil if there is none. The caller may pass it the target's reports.
func (b *Budget) ServerLimit() *adaptive.Limit {
	if !b.settings.Adaptive {
		return nil
	}
	return &b.adaptive.Limit
}

// Rising reports whether the concurrency limit may yet rise far. An ETA may then be far too long.
func (b *Budget) Rising() bool {
	return b.settings.Rising || b.settings.Adaptive && b.adaptive.Rising() && b.adaptive.Slots() < b.settings.MaxConcurrent
}

// Adaptive reports whether the target's concurrency limit learns from the dispatch.
func (s Slot[T]) Adaptive() bool { return s.trial != nil }
