// Package overload simulates a web service and two users, one of whom sends more than it can take. The demo and the benchmark behind
// the manual's chart share it.
package overload

import (
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

// Workers is the number of requests that a Service runs at once.
const Workers = 8

// workHeader has the time for which a request needs a worker. All requests have the same path, so a balancer cannot tell their cost.
const workHeader = "X-Work"

// A Service runs requests in their order of arrival. Like most application servers, it does not notice that a client has left.
// The zero Service is ready for use.
type Service struct {
	mu     sync.Mutex
	freeAt [Workers]time.Time
}

// ServeHTTP implements http.Handler. A request that names no work, such as a health check, costs as much as a page.
func (s *Service) ServeHTTP(_ http.ResponseWriter, r *http.Request) {
	work, err := time.ParseDuration(r.Header.Get(workHeader))
	if err != nil {
		work = pageWork
	}
	ctxtime.Sleep(r.Context(), s.reserve(work, time.Now()))
}

// reserve gives work to the first worker to be free, and returns the time until it is done.
func (s *Service) reserve(work time.Duration, now time.Time) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	slices.SortFunc(s.freeAt[:], time.Time.Compare)
	wait := max(s.freeAt[0].Sub(now), 0)
	s.freeAt[0] = now.Add(wait + work)
	return wait + work
}
