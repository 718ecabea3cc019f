package traffic

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/kinds"
)

const ms = time.Millisecond

// end records a request that ends after a pause.
func (s *site) end(pause, took time.Duration, kind *kinds.Kind, page bool) {
	s.now = s.now.Add(pause)
	s.Record(&Request{Kind: kind, Method: "GET", Target: "/", Page: page, Sent: true, Work: took, Response: took}, s.now)
}

func TestOnlyAWaitInsideTheBackendDelaysARequest(t *testing.T) {
	slow, quick := new(kinds.Kind), new(kinds.Kind)
	for name, c := range map[string]struct {
		nth         func(s *site, n time.Duration)
		least, most int64 // of 100
	}{
		"a burst at one worker": {func(s *site, n time.Duration) { s.end(300*ms, (n+1)*300*ms, slow, false) }, 90, 100},
		"a queue of pages beside quick assets": {func(s *site, n time.Duration) {
			s.end(150*ms, ms, quick, false)
			s.end(150*ms, (n+1)*300*ms, slow, true)
		}, 90, 100},
		"a stall whose newest requests end first": {func(s *site, n time.Duration) {
			s.end(max(ms, (1-(n-1)*(n-1))*30*time.Second), 10*ms+max(n-1, 0)*300*ms, slow, false)
		}, 90, 100},
		"a report that is always slow": {func(s *site, n time.Duration) { s.end(time.Second, (20+n%20)*time.Second, slow, false) }, 0, 0},
		"polls beside quick requests": {func(s *site, n time.Duration) {
			s.end(150*ms, ms, quick, false)
			s.end(150*ms, ms+n/4%25*time.Second, slow, false)
		}, 0, 0},
		"ten polls at the URL of their handshake, and nothing else": {func(s *site, n time.Duration) {
			took := 5*ms + min(n, 1)*25*time.Second
			s.end(2500*ms, took, slow, false)
		}, 0, 11},
	} {
		s := newSite()
		for n := range time.Duration(100) {
			c.nth(s, n)
		}
		if got := s.lifetime.Delayed; got < c.least || got > c.most || (got > 0) != (s.lifetime.BackendWaitSeconds > 0) {
			t.Errorf("%s: %d are delayed by %.0f s, want %d to %d", name, got, s.lifetime.BackendWaitSeconds, c.least, c.most)
		}
	}
}
