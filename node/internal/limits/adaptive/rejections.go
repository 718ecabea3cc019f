package adaptive

import "math/bits"

// minRejections is how many of its latest 16 requests a backend must reject to show that it has lost capacity.
const minRejections = 5

// rejections distinguishes a backend's overload from sporadic errors, such as a gateway passes on at any load. Each of those would
// lower the limit by one, until a single request is left.
type rejections struct {
	recent uint16 // one bit for each of the latest responses, set for a rejection
	proven int    // the highest concurrency that the backend has served since it was last overloaded
}

func (r *rejections) served(inFlight int) {
	r.recent, r.proven = r.recent<<1, max(r.proven, inFlight)
}

// sporadic records a rejection. It reports whether the backend has served that concurrency before, and accepts most requests.
func (r *rejections) sporadic(inFlight int) bool {
	r.recent = r.recent<<1 | 1
	if inFlight <= r.proven && bits.OnesCount16(r.recent) < minRejections {
		return true
	}
	r.proven = min(r.proven, inFlight-1)
	return false
}
