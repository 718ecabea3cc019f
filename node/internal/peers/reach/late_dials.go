package reach

import (
	"maps"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/hostname"
)

// congestedFor is how long a late connection explains other slow dials.
const congestedFor = 10 * time.Second

// lateDials holds the addresses to which a dial has lately succeeded after a wait. A server whose accept queue is full drops some
// attempts of every node, so a slow dial there is no fault of this one. The zero value is ready for use.
type lateDials struct {
	mu sync.Mutex // guards at
	at map[string]time.Time
}

func (d *lateDials) add(address string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.at == nil {
		d.at = make(map[string]time.Time)
	}
	maps.DeleteFunc(d.at, func(_ string, at time.Time) bool { return time.Since(at) > congestedFor })
	if len(d.at) < maxSuspects {
		d.at[hostname.Canonical(address)] = time.Now()
	}
}

func (d *lateDials) has(address string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return time.Since(d.at[address]) < congestedFor
}
