package carry

import (
	"context"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/chans"
	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// A dead owner's leases on the slots of its peers last for over a second (see package lending). Its carriers notice its
// death sooner, and announce their streams to all members. The next owner thus knows them before it gets those slots.

// announcementTTL frees the slots of a carrier that has died too.
const announcementTTL = 8 * liveness.Tick

// place is a target, and a member if the target is a pool.
type place struct {
	_               struct{} `cbor:",toarray"`
	Target, Backend string
}

// occupied is a number of stranded streams for each place.
type occupied map[place]int

type announcement struct {
	slots occupied
	until time.Time
}

// slotTable holds this node's streams, and the stranded ones of its peers.
type slotTable struct {
	wake chan struct{} // capacity 1

	mu      sync.Mutex // guards the fields below; it is held during calls to Config.Occupy
	streams map[*stream]struct{}
	own     occupied
	peers   map[string]announcement
	applied occupied
}

func (t *slotTable) add(st *stream) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.streams) == 0 {
		t.streams = map[*stream]struct{}{}
		chans.Notify(t.wake)
	}
	t.streams[st] = struct{}{}
}

func (t *slotTable) remove(st *stream) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.streams, st)
}

// Run announces this node's stranded streams until ctx ends. It always returns nil.
func (s *Service) Run(ctx context.Context) error {
	var announced occupied
	for ctx.Err() == nil {
		shared, idle := s.countStranded()
		if len(shared)+len(announced) > 0 {
			s.announce(ctx, shared)
		}
		announced = shared
		var tick <-chan time.Time
		if !idle {
			tick = time.After(liveness.Tick)
		}
		select {
		case <-tick:
		case <-s.slots.wake:
		case <-ctx.Done():
		}
	}
	return nil
}

// countStranded updates the occupied slots. It returns those that any member may have to leave free, because it may
// become their route's owner. The limits of other routes stay divided, so their streams count against this node's
// share.
func (s *Service) countStranded() (shared occupied, idle bool) {
	t := &s.slots
	t.mu.Lock()
	defer t.mu.Unlock()
	t.own, shared = occupied{}, occupied{}
	for st := range t.streams {
		if st.standing.Load() || !st.lacksOwner() {
			continue
		}
		at := place{Target: st.target, Backend: st.order.Backend}
		t.own[at]++
		if st.offer.hasOwner {
			shared[at]++
		}
	}
	s.occupy()
	return shared, len(t.streams)+len(t.peers) == 0
}

// occupy passes the changes in the sums of all members to Config.Occupy. The caller holds slotTable.mu.
func (s *Service) occupy() {
	t, now := &s.slots, time.Now()
	maps.DeleteFunc(t.peers, func(_ string, a announcement) bool { return !now.Before(a.until) })
	sums := occupied{}
	maps.Copy(sums, t.own)
	for _, a := range t.peers {
		for at, slots := range a.slots {
			sums[at] += slots
		}
	}
	for at, slots := range sums {
		if slots != t.applied[at] {
			s.cfg.Occupy(at.Target, at.Backend, slots)
		}
		delete(t.applied, at)
	}
	for at := range t.applied {
		s.cfg.Occupy(at.Target, at.Backend, 0)
	}
	t.applied = sums
}

func (s *Service) announce(ctx context.Context, slots occupied) {
	ctx, cancel := context.WithTimeout(ctx, 2*liveness.Tick)
	defer cancel()
	message := encode(slots)
	var posts sync.WaitGroup
	for _, id := range s.cfg.Cluster.PeerIDs() {
		if s.cfg.Cluster.Responds(id) {
			posts.Go(func() { _, _ = s.cfg.Cluster.Post(ctx, id, SlotsPath, message) }) // the next tick repeats it
		}
	}
	posts.Wait()
}

// ServeSlots takes a peer's announcement, which replaces its previous one.
func (s *Service) ServeSlots(w http.ResponseWriter, r *http.Request) {
	var slots occupied
	from, ok := readMessage(w, r, &slots)
	if !ok {
		return
	}
	maps.DeleteFunc(slots, func(_ place, n int) bool { return n <= 0 })
	t := &s.slots
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.peers) == 0 {
		t.peers = map[string]announcement{}
		chans.Notify(t.wake)
	}
	t.peers[from] = announcement{slots, time.Now().Add(announcementTTL)}
	s.occupy()
}

// Stranded returns the number of this node's stranded streams at a host, or at one member of it unless backend is "".
// s may be nil.
func (s *Service) Stranded(host, backend string) (streams int) {
	if s == nil {
		return 0
	}
	s.slots.mu.Lock()
	defer s.slots.mu.Unlock()
	for at, n := range s.slots.own {
		if (job.Lane{Target: at.Target}).Host() == host && (backend == "" || backend == at.Backend) {
			streams += n
		}
	}
	return streams
}
