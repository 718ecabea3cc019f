package exchange

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const roundInterval = time.Second

// Rounds brings each other member up to date once a second. A member that hangs delays no other. S is what the node remembers of a
// member; it is zero for one that is new or has been away.
type Rounds[S any] struct {
	Peers Peers
	// Enabled reports whether there is anything to share.
	Enabled func() bool
	// Update sends a member what it lacks. The calls with one state do not overlap.
	Update func(ctx context.Context, id string, state *S)

	mu      sync.Mutex // guards members
	members map[string]*member[S]
}

type member[S any] struct {
	updating sync.Mutex
	state    S
}

// Run starts rounds until ctx ends.
func (r *Rounds[S]) Run(ctx context.Context) error {
	var running sync.WaitGroup
	defer running.Wait()
	for {
		r.start(ctx, &running)
		if !ctxtime.Sleep(ctx, roundInterval) {
			return nil
		}
	}
}

// Flush makes a round now, and waits for it. It skips a member whose Update is running.
func (r *Rounds[S]) Flush(ctx context.Context) {
	var running sync.WaitGroup
	r.start(ctx, &running)
	running.Wait()
}

// States yields the state of each member, also during its Update.
func (r *Rounds[S]) States(yield func(*S) bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, m := range r.members {
		if !yield(&m.state) {
			return
		}
	}
}

func (r *Rounds[S]) start(ctx context.Context, running *sync.WaitGroup) {
	if !r.Enabled() {
		return
	}
	ids := r.Peers.PeerIDs()
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.members == nil {
		r.members = make(map[string]*member[S])
	}
	maps.DeleteFunc(r.members, func(id string, _ *member[S]) bool { return !slices.Contains(ids, id) })
	for _, id := range ids {
		if r.members[id] == nil {
			r.members[id] = new(member[S])
		}
		if m := r.members[id]; m.updating.TryLock() {
			running.Go(func() {
				defer m.updating.Unlock()
				r.Update(ctx, id, &m.state)
			})
		}
	}
}
