package main

import (
	"math"
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"
)

// latencies holds a run's latency histograms. They count from each job's scheduled send time, so that a generator that falls behind
// does not hide the wait (coordinated omission).
type latencies struct {
	accept   *hdrhistogram.Histogram // start to acknowledgement
	dispatch *hdrhistogram.Histogram // acknowledgement to call at the target
	webhook  *hdrhistogram.Histogram // call at the target to webhook at the receiver
	endToEnd *hdrhistogram.Histogram // start to webhook

	accepted  int
	delivered int
	intake    time.Duration // first start to last acknowledgement
	span      time.Duration // first start to last webhook
}

func newLatencies() latencies {
	h := func() *hdrhistogram.Histogram { return hdrhistogram.New(1, int64(time.Hour), 3) }
	return latencies{accept: h(), dispatch: h(), webhook: h(), endToEnd: h()}
}

// latencies computes the latencies of the jobs numbered from to to-1, from their first events.
func (l *ledger) latencies(from, to int) latencies {
	s := newLatencies()
	var first, lastAck, lastWebhook int64 = math.MaxInt64, 0, 0
	for seq := from; seq < to; seq++ {
		h := l.History(seq)
		start, accepted, called, delivered := h.Job, firstTime(h.Acks), firstTime(h.Calls), firstTime(h.Webhooks)
		if called != 0 && delivered != 0 {
			record(s.webhook, delivered-called)
		}
		if accepted == 0 {
			continue
		}
		record(s.accept, accepted-start)
		s.accepted++
		first, lastAck = min(first, start), max(lastAck, accepted)
		if called != 0 {
			record(s.dispatch, called-accepted)
		}
		if delivered != 0 {
			record(s.endToEnd, delivered-start)
			s.delivered++
			lastWebhook = max(lastWebhook, delivered)
		}
	}
	s.intake, s.span = max(0, time.Duration(lastAck-first)), max(0, time.Duration(lastWebhook-first))
	return s
}

// firstTime returns the time of the first event, or 0 if there is none.
func firstTime(events []event) int64 {
	if len(events) == 0 {
		return 0
	}
	return events[0].at
}

// record adds a latency to h. A request can reach the target before the acknowledgement is read, so negative values count as 0.
func record(h *hdrhistogram.Histogram, ns int64) {
	_ = h.RecordValue(min(max(ns, 0), int64(time.Hour))) // within bounds by the clamp
}

// throughput is in jobs per second, from submission to webhook.
func (s latencies) throughput() float64 { return perSecond(s.delivered, s.span) }

// acceptRate is in jobs per second, from submission to acknowledgement.
func (s latencies) acceptRate() float64 { return perSecond(s.accepted, s.intake) }

func perSecond(n int, d time.Duration) float64 {
	if d <= 0 {
		return 0
	}
	return float64(n) / d.Seconds()
}

func (s latencies) merge(other latencies) {
	s.accept.Merge(other.accept)
	s.dispatch.Merge(other.dispatch)
	s.webhook.Merge(other.webhook)
	s.endToEnd.Merge(other.endToEnd)
}

// quantiles are in milliseconds.
type quantiles struct {
	P50 float64 `json:"p50_ms"`
	P90 float64 `json:"p90_ms"`
	P99 float64 `json:"p99_ms"`
	Max float64 `json:"max_ms"`
}

func quantilesOf(h *hdrhistogram.Histogram) quantiles {
	ms := func(ns int64) float64 { return float64(ns) / 1e6 }
	return quantiles{
		P50: ms(h.ValueAtQuantile(50)), P90: ms(h.ValueAtQuantile(90)),
		P99: ms(h.ValueAtQuantile(99)), Max: ms(h.Max()),
	}
}

// median returns the middle of values, the mean of the two in the middle if their number is even, and
// 0 for none.
func median(values []float64) float64 {
	if len(values) == 0 {
		return 0
	}
	v := slices.Sorted(slices.Values(values))
	mid := len(v) / 2
	if len(v)%2 == 1 {
		return v[mid]
	}
	return (v[mid-1] + v[mid]) / 2
}
