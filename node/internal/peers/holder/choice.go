package holder

import (
	"cmp"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
	"github.com/aquifer-fleet/aquifer/internal/chans"
)

// patience is how long a ward waits for its holder before it copies everything to another. It outlasts a restart.
const patience = 10 * time.Second

// choice is a ward's choice of a holder. It is zero while the ward has none.
type choice struct {
	Holder  string `cbor:"1,keyasint,omitzero"`
	Address string `cbor:"2,keyasint,omitzero"`
	Epoch   int64  `cbor:"3,keyasint,omitzero"`
	// Since is the first epoch whose jobs the ward's store has had.
	Since int64 `cbor:"4,keyasint,omitzero"`
	// Confirmed means that the holder has granted a lease in this epoch.
	Confirmed bool `cbor:"5,keyasint,omitzero"`
	// Restoring means that the holder may have jobs that the ward's store lacks.
	Restoring bool `cbor:"6,keyasint,omitzero"`
	// Complete means that the holder has been sent everything, so a former one can drop its copies.
	Complete bool `cbor:"7,keyasint,omitzero"`
}

func (c choice) member() cluster.Member { return cluster.Member{ID: c.Holder, Address: c.Address} }

// storedOwn is the stored part of ownState.
type storedOwn struct {
	Choice choice   `cbor:"1,keyasint"`
	Fences []period `cbor:"2,keyasint,omitempty"`
}

// ownState is the node's state as a ward.
type ownState struct {
	stored atomic.Pointer[storedOwn]
	// unsaved is set while the disk lacks a change.
	unsaved atomic.Bool
	// settled is set once a survey has covered a reliable member list.
	settled atomic.Bool
	// askedAll is set once all members that may run have responded to a survey, and foundCopies if a holder has a
	// record from before this process.
	askedAll, foundCopies atomic.Bool
	// lostCopies is set if the holder has lost its copies before the node had restored them all.
	lostCopies atomic.Bool
	// alone is set while no other member could be the holder.
	alone atomic.Bool
	// answeredAt is when the holder was chosen or last responded, in Unix ns.
	answeredAt atomic.Int64
	// fullAt is when the holder was last found full, in Unix ns. It changes at most once in patience.
	fullAt atomic.Int64
	// emptied is the epoch for which the holder has responded with errNewEpoch.
	emptied atomic.Int64
	// lease describes the last renewal.
	lease atomic.Pointer[leaseID]

	mu sync.Mutex // serializes the changes of stored
}

type leaseID struct {
	epoch      int64
	generation uint32
	clean      bool // its taken list was empty
}

func (s *Service) choice() choice { return s.own.stored.Load().Choice }

// loadOwn reads the choice of the previous process. A store from a node with another ID has none under this one.
func (s *Service) loadOwn() {
	stored := new(storedOwn)
	_ = s.store.use(func(db *database) error { // without it, the first survey finds the holder
		_, err := db.decode(prefixOf(kindOwn, s.cfg.Self.ID), stored)
		return err
	})
	s.own.stored.Store(stored)
	s.own.lease.Store(new(leaseID))
	s.own.answeredAt.Store(time.Now().UnixNano())
}

// changeOwn changes the stored state. The next survey saves it, and tells the other members.
func (s *Service) changeOwn(change func(*storedOwn)) {
	s.own.mu.Lock()
	defer s.own.mu.Unlock()
	before := s.own.stored.Load()
	after := *before
	change(&after)
	if after.Choice != before.Choice || !slices.Equal(after.Fences, before.Fences) {
		s.own.stored.Store(&after)
		s.own.unsaved.Store(true)
		chans.Notify(s.wake)
	}
}

// saveOwn may fail, because a survey also finds a choice that the disk lacks.
func (s *Service) saveOwn() {
	if !s.own.unsaved.Swap(false) {
		return
	}
	err := s.store.use(func(db *database) error {
		b := db.NewBatch()
		defer b.Close()
		put(b, prefixOf(kindOwn, s.cfg.Self.ID), s.own.stored.Load())
		return db.commit(b, false)
	})
	if err != nil {
		s.own.unsaved.Store(true)
	}
}

// reconsider changes the node's holder if a survey calls for that, and reports whether it did.
func (s *Service) reconsider(v *survey) bool {
	mine, latest := s.choice(), s.table.placeOf(s.cfg.Self.ID)
	next := mine
	if m, ok := v.responding[mine.Holder]; ok {
		next.Address = m.Address
	}
	candidate, hasCandidate := v.nextHolder(s.cfg.Self.ID, mine.Holder, 0)
	s.own.alone.Store(!hasCandidate)
	// Each move at least doubles the room, so a backlog that fits nowhere does not go round.
	roomier, hasRoomier := v.nextHolder(s.cfg.Self.ID, mine.Holder, 2*v.holderRoom)
	_, formerResponds := v.responding[latest.Holder.ID]
	switch {
	case latest.Epoch > mine.Epoch && formerResponds: // the disk is empty, or older than that choice
		next = choice{
			Holder: latest.Holder.ID, Address: v.responding[latest.Holder.ID].Address, Epoch: latest.Epoch,
			Since: latest.Since, Restoring: true,
		}
	case s.node.Draining() || !v.settled:
	case mine.Holder != "" && s.own.emptied.Load() == mine.Epoch:
		next = mine.successor(next.member(), latest.Epoch)
		if mine.Restoring {
			s.own.lostCopies.Store(true)
		}
	case hasCandidate && (mine.Holder == "" || (!s.holderAnswers() && v.safe)):
		next = mine.successor(candidate, latest.Epoch)
	case hasRoomier && s.holderWasFull() && v.safe && v.errs[mine.Holder] == nil && !mine.Restoring:
		next = mine.successor(roomier, latest.Epoch)
		s.own.fullAt.Store(0)
	}
	if next == mine {
		return false
	}
	if next.Holder != mine.Holder {
		s.cfg.Logger.Info("chose the holder of the node's copies", "holder", next.Holder)
	}
	s.own.answeredAt.Store(time.Now().UnixNano())
	s.changeOwn(func(own *storedOwn) { own.Choice = next })
	s.saveOwn()
	return true
}

func (s *Service) holderAnswers() bool {
	return time.Since(time.Unix(0, s.own.answeredAt.Load())) <= patience
}

// holderWasFull reports whether the holder has lately lacked the room for an unfinished job.
func (s *Service) holderWasFull() bool {
	return time.Since(time.Unix(0, s.own.fullAt.Load())) < patience
}

// noteFullHolder has the next survey look for a holder with more room.
func (s *Service) noteFullHolder() {
	if !s.holderWasFull() {
		s.own.fullAt.Store(time.Now().UnixNano())
		chans.Notify(s.wake)
	}
}

// successor returns the choice that follows c. latest is the highest epoch that any member has reported for the ward.
func (c choice) successor(holder cluster.Member, latest int64) choice {
	next := choice{Holder: holder.ID, Address: holder.Address, Since: c.Since}
	next.Epoch = max(time.Now().UnixMilli(), c.Epoch+1, latest+1)
	if c.Holder == "" || c.Restoring || latest > c.Epoch { // a former holder has jobs that the store lacks
		next.Since = next.Epoch
	}
	return next
}

// nextHolder returns, among the candidates with at least minRoom, the one with the fewest other wards, and then the one
// that follows self by ID. The order alone would give all wards to the first node of a cluster that grows one by one.
func (v *survey) nextHolder(self, current string, minRoom int64) (_ cluster.Member, ok bool) {
	candidates := slices.DeleteFunc(slices.Clone(v.candidates), func(c candidate) bool { return c.ID == current || c.room < minRoom })
	if len(candidates) == 0 {
		return cluster.Member{}, false
	}
	wrapped := func(c candidate) int { return -cmp.Compare(c.ID, self) }
	best := slices.MinFunc(candidates, func(a, b candidate) int {
		return cmp.Or(cmp.Compare(a.wards, b.wards), cmp.Compare(wrapped(a), wrapped(b)), cmp.Compare(a.ID, b.ID))
	})
	return best.Member, true
}

// Mine implements Roster.
func (s *Service) Mine() (Choice, bool) {
	c := s.choice()
	return Choice{Member: c.member(), Epoch: c.Epoch}, c.Holder != ""
}

// checkComplete records when the holder has everything. Call it only before a renewal, when the Replicator has acted on
// the previous one.
func (s *Service) checkComplete() {
	c := s.choice()
	if c.Complete || c.Restoring || c.Holder == "" || s.own.lease.Load().epoch != c.Epoch || !s.replicator.Checked() {
		return
	}
	if !slices.ContainsFunc(s.companions, func(companion Companion) bool { return !companion.Complete(c.Epoch) }) {
		s.changeOwn(func(own *storedOwn) { own.Choice.Complete = own.Choice.Epoch == c.Epoch })
	}
}
