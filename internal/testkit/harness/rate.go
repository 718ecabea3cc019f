package harness

import "time"

// PeakPerSecond returns the most events in any sliding window of one second. The events must be sorted by their time, which at returns
// in nanoseconds.
func PeakPerSecond[E any](events []E, at func(E) int64) int {
	peak, first := 0, 0
	for last, e := range events {
		for at(e)-at(events[first]) >= int64(time.Second) {
			first++
		}
		peak = max(peak, last-first+1)
	}
	return peak
}
