// Package load measures how full a node is and how many users it can carry, for a gateway such as Canalis that assigns users to
// nodes. See docs/operate/control-plane.md.
//
// Fullness is the highest of memory, store size and the fullest target's backlog, as a percentage of its admission limit. A
// capacity extrapolates the current count to 80% CPU use, so a node with 30 users at 40% reports 60. It is at most 10,000 users, or
// the WebSocket clients that the connection limit and the free memory allow. The headers describe the node that the client has
// called, and a route's own port sends none.
package load

import (
	"time"

	"github.com/aquifer-fleet/aquifer/registry"
)

const (
	// usableCPU is the share of the CPU that a node offers. The remainder absorbs bursts.
	usableCPU = 0.8
	// maxUsers caps the HTTP capacity.
	maxUsers = 10_000
	// sessionBytes is the memory that one WebSocket session is assumed to need, about twice that of an idle session.
	sessionBytes = 100 << 10
)

// Usage is the use of a resource and its limit. A Limit of 0 is off.
type Usage struct{ Used, Limit int64 }

// percent returns how much of the limit is used, from 0 to 100.
func (u Usage) percent() int {
	if u.Limit <= 0 {
		return 0
	}
	return int(min(max(100*float64(u.Used)/float64(u.Limit), 0), 100))
}

// Readings are the measurements behind a load report.
type Readings struct {
	// Memory and Store are in bytes. Backlog is that of the fullest target, in jobs.
	Memory, Store, Backlog Usage
	// Waiting is the number of jobs that wait for any target.
	Waiting int
	// Users is the number of users with unfinished jobs or pending webhooks.
	Users int
	// Sessions counts WebSocket clients. The Limit is 0 if WebSockets are off.
	Sessions Usage
}

// estimate returns the report for r, while the process uses the given share of its CPUs.
func estimate(r Readings, cpu float64) registry.Load {
	sessions, ceiling := int(r.Sessions.Used), int(r.Sessions.Limit)
	if r.Memory.Limit > 0 {
		ceiling = min(ceiling, sessions+int((r.Memory.Limit-r.Memory.Used)/sessionBytes))
	}
	// The CPU time cannot be attributed, so each user and each session is assumed to cost the same.
	capacity := func(count, ceiling int) int {
		spare := max(usableCPU-cpu, 0)
		more := float64(ceiling) * spare / usableCPU // without users, the cost of a user is unknown
		if active := r.Users + sessions; active > 0 && cpu > 0 {
			more = float64(active) * spare / cpu
		}
		return max(count, int(min(float64(count)+more, float64(ceiling))))
	}
	return registry.Load{
		Fullness:  max(r.Memory.percent(), r.Store.percent(), r.Backlog.percent()),
		HTTPUsers: r.Users, HTTPCapacity: capacity(r.Users, maxUsers),
		WSSessions: sessions, WSCapacity: capacity(sessions, ceiling),
	}
}

// cpuWindow is the time constant of the moving average of CPU use. A shorter window would make the capacity follow each burst.
const cpuWindow = 5 * time.Second

// cpuMeter averages the share of its CPUs that the process uses.
type cpuMeter struct {
	at    time.Time
	used  time.Duration
	share float64
}

// observe records that the process has used the given CPU time in total, and returns the average.
func (m *cpuMeter) observe(now time.Time, used time.Duration, cpus int) float64 {
	if elapsed := now.Sub(m.at); !m.at.IsZero() && elapsed > 0 {
		share := min(float64(used-m.used)/float64(elapsed)/float64(cpus), 1)
		m.share += (share - m.share) * min(float64(elapsed)/float64(cpuWindow), 1)
	}
	m.at, m.used = now, used
	return m.share
}
