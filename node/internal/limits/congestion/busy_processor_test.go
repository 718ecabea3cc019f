package congestion

import (
	"testing"
	"time"
)

// Gitea starts a process for each blame. While those share the processors, none ends, and the pings vary widely.
func TestCallsThatShareAProcessorDoNotFloodIt(t *testing.T) {
	for name, milliseconds := range map[string][]time.Duration{
		"the first pings are only delayed": {15, 28, 9, 50, 95, 68, 161},
		"one ping in ten is prompt":        {160, 80, 1, 150, 200, 30, 70, 140, 300, 90},
		"two pings in a row are prompt":    {160, 80, 1, 1, 200, 30, 70, 140, 300, 90},
	} {
		t.Run(name, func(t *testing.T) {
			var p Plain
			start := time.Unix(0, 0)
			for i, now := 0, start; now.Sub(start) < 20*time.Second; i++ {
				for c := new(Call); p.Admits(c, now) && p.InFlight() < 1000; c = new(Call) {
					p.Start(c, now)
				}
				took := milliseconds[max(i-1, 0)%len(milliseconds)] * time.Millisecond
				if i == 0 { // before the calls have arrived
					took = 2 * time.Millisecond
				}
				ping, _ := p.NextPing(now)
				now = now.Add(ping.Delay)
				p.Sending(now)
				now = now.Add(took)
				p.Pinged(PingResult{Took: took}, now)
			}
			if p.InFlight() > 4*Initial {
				t.Errorf("%d calls are in flight, and %d count as long polls", p.InFlight(), p.calls[polling])
			}
		})
	}
}
