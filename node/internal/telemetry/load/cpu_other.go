//go:build !unix

package load

import "time"

// cpuTime is not measured on this system, so only the ceilings limit the capacities.
func cpuTime() time.Duration { return 0 }
