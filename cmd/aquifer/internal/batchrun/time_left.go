package batchrun

import (
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
)

const (
	// The pace is measured over the later half of a run, within these bounds.
	minMeterWindow, maxMeterWindow = 4 * time.Second, 10 * time.Minute
	// maxPaceChange is the factor by which the halves of the window may differ in a steady pace.
	maxPaceChange = 1.5
)

// statedLimits are the limits whose rate is configured or reported. The node searches for the rate of the others, so theirs predicts
// nothing.
var statedLimits = []string{waitreason.LimitQuota, waitreason.LimitRate, waitreason.LimitCost}

// timeLeft returns how long the given number of lines will take, or 0 if that is not known.
func (s *sender) timeLeft(lines int) time.Duration {
	var limit batchwire.Details
	queued := 0
	for _, b := range s.running {
		if !b.gone && b.Aquifer.Limit != "" {
			limit = b.Aquifer
			queued += min(b.unfinished(), batchwire.MaxOpenLines)
		}
	}
	measured := s.meter.steadyRate()
	byPace := timeFor(lines, measured)
	if !slices.Contains(statedLimits, limit.Limit) || limit.RPS == 0 {
		return byPace
	}
	if measured > 0 && measured*maxPaceChange < limit.RPS { // other users or programs take a share
		return byPace
	}
	// The node's forecast includes what is left of a quota, but covers only the lines that it has queued.
	return time.Duration(limit.DrainMS)*time.Millisecond + timeFor(lines-queued, limit.RPS)
}

func timeFor(lines int, rps float64) time.Duration {
	if lines <= 0 || rps <= 0 {
		return 0
	}
	return time.Duration(float64(lines) / rps * float64(time.Second))
}

// meter measures how fast lines finish. Its window leaves out the start of a run, with the ramp and a quota's first burst.
type meter struct {
	start   time.Time // when the first line had finished
	grown   time.Time // when the latest line had finished
	samples []sample  // one a second
}

type sample struct {
	at       time.Time
	finished int
}

// add records how many lines this run has finished.
func (m *meter) add(now time.Time, finished int) {
	switch {
	case finished <= 0:
		return
	case len(m.samples) == 0:
		m.start, m.grown = now, now
	case now.Sub(m.samples[len(m.samples)-1].at) < time.Second:
		return
	case finished > m.samples[len(m.samples)-1].finished:
		m.grown = now
	}
	m.samples = append(m.samples, sample{now, finished})
	window := min(max(now.Sub(m.start)/2, minMeterWindow), maxMeterWindow)
	for len(m.samples) > 1 && now.Sub(m.samples[1].at) >= window {
		m.samples = m.samples[1:]
	}
}

// steadyRate returns the lines a second, or 0 while the pace is changing or has not been measured for long enough.
func (m *meter) steadyRate() float64 {
	n := len(m.samples)
	if n < 3 || m.samples[n-1].at.Sub(m.samples[0].at) < minMeterWindow {
		return 0
	}
	first, middle, last := m.samples[0], m.samples[n/2], m.samples[n-1]
	earlier, later := rateBetween(first, middle), rateBetween(middle, last)
	if max(earlier, later) > maxPaceChange*min(earlier, later) {
		return 0
	}
	return rateBetween(first, last)
}

func rateBetween(from, to sample) float64 {
	return float64(to.finished-from.finished) / to.at.Sub(from.at).Seconds()
}
