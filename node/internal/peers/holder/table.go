package holder

import (
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/cluster"
)

// report is what a member says about itself in a survey, both in its request and in its response.
type report struct {
	From    string `cbor:"1,keyasint"`
	Address string `cbor:"2,keyasint"`
	Choice  choice `cbor:"3,keyasint,omitzero"`
	// Restoring is replication.Place.Restoring.
	Restoring bool `cbor:"4,keyasint,omitzero"`
	// Accepts means that the member can take a new ward, and Closed that it cannot read its own.
	Accepts bool `cbor:"5,keyasint,omitzero"`
	Closed  bool `cbor:"6,keyasint,omitzero"`
	// Wards has its own wards, and some of other holders: see table.describe.
	Wards []wardReport `cbor:"7,keyasint,omitempty"`
	// Sees lists the members with which it has exchanged a report lately.
	Sees []string `cbor:"8,keyasint,omitempty"`
	// At is when it made the report, in Unix ns on its own clock.
	At int64 `cbor:"9,keyasint"`
	// Room is how many bytes of copies it may hold.
	Room int64 `cbor:"10,keyasint,omitzero"`
}

// wardReport is a part of a record.
type wardReport struct {
	Node          string `cbor:"1,keyasint"`
	Holder        string `cbor:"2,keyasint"`
	HolderAddress string `cbor:"3,keyasint"`
	Epoch         int64  `cbor:"4,keyasint"`
	Since         int64  `cbor:"5,keyasint"`
	Work          int    `cbor:"6,keyasint,omitzero"`
	Phase         Phase  `cbor:"7,keyasint,omitzero"`
	Released      bool   `cbor:"8,keyasint,omitzero"`
	OrderedLeft   bool   `cbor:"9,keyasint,omitzero"`
	Complete      bool   `cbor:"10,keyasint,omitzero"`
	// Marked means that the taken list has entries.
	Marked     bool   `cbor:"11,keyasint,omitzero"`
	Generation uint32 `cbor:"12,keyasint"`
	// At is that of the holder's report.
	At int64 `cbor:"13,keyasint"`
}

// mustBeRead reports whether the ward may have jobs to drop.
func (w wardReport) mustBeRead() bool { return w.Marked || w.Phase == beingTaken }

// placement is where a node's latest copies are. It is zero if it has none.
type placement struct {
	wardReport
	Holder cluster.Member
	// restoring means that the node runs, but may lack jobs that the holder has.
	restoring bool
}

// table holds what the members have reported. It is safe for concurrent use.
type table struct {
	// places is derived from the other fields, by ward.
	places atomic.Pointer[map[string]placement]

	mu      sync.Mutex         // guards the fields below
	reports map[string]*report // the latest of each member, with only its own wards
	seenAt  map[string]time.Time
	relayed map[[2]string]wardReport // by holder and ward; each is later than that holder's report
}

func (t *table) init() {
	t.reports, t.seenAt = make(map[string]*report), make(map[string]time.Time)
	t.relayed = make(map[[2]string]wardReport)
	t.places.Store(new(map[string]placement))
}

func (t *table) all() map[string]placement { return *t.places.Load() }

func (t *table) placeOf(node string) placement { return t.all()[node] }

// add records a member's report. It reports whether the member had not been seen within the given time.
func (t *table) add(r *report, lately time.Duration) (returned bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now, last := time.Now(), t.reports[r.From]
	returned = now.Sub(t.seenAt[r.From]) > lately
	t.seenAt[r.From] = now
	// A request and a response may overtake each other. A clock that was set back gives a much older time.
	if last != nil && r.At < last.At && last.At-r.At < int64(callTimeout) {
		return returned
	}
	own := *r
	own.Wards = nil
	for _, w := range r.Wards {
		key, direct := [2]string{w.Holder, w.Node}, t.reports[w.Holder]
		switch {
		case w.Holder == r.From:
			own.Wards = append(own.Wards, w)
		case w.At > t.relayed[key].At && (direct == nil || w.At > direct.At):
			t.relayed[key] = w
		}
	}
	if r.Closed && last != nil {
		own.Wards = last.Wards
	}
	t.reports[r.From] = &own
	maps.DeleteFunc(t.relayed, func(key [2]string, _ wardReport) bool { return key[0] == r.From && !r.Closed })
	t.derive()
	return returned
}

// keep forgets the members that fail a test.
func (t *table) keep(known func(id string) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	maps.DeleteFunc(t.reports, func(id string, _ *report) bool { return !known(id) })
	maps.DeleteFunc(t.seenAt, func(id string, _ time.Time) bool { return !known(id) })
	maps.DeleteFunc(t.relayed, func(key [2]string, _ wardReport) bool { return !known(key[0]) })
	t.derive()
}

// derive sets places. The caller must hold t.mu.
func (t *table) derive() {
	places := make(map[string]placement)
	add := func(w wardReport) {
		// One epoch has two holders if the holder's disk has passed to a new ID.
		if p := places[w.Node]; w.Epoch > p.Epoch || (w.Epoch == p.Epoch && w.At > p.At) {
			places[w.Node] = placement{wardReport: w, Holder: cluster.Member{ID: w.Holder, Address: w.HolderAddress}}
		}
	}
	for _, w := range t.relayed {
		add(w)
	}
	for _, r := range t.reports {
		for _, w := range r.Wards {
			add(w)
		}
	}
	for _, r := range t.reports {
		// The ward reports a choice at once, and the holder only with its next survey.
		if c := r.Choice; c.Confirmed && c.Epoch > places[r.From].Epoch {
			add(wardReport{Node: r.From, Holder: c.Holder, HolderAddress: c.Address, Epoch: c.Epoch, Since: c.Since})
		}
		if p, ok := places[r.From]; ok {
			p.restoring = r.Restoring
			p.Complete = p.Complete || (r.Choice.Complete && r.Choice.Epoch == p.Epoch)
			places[r.From] = p
		}
	}
	t.places.Store(&places)
}

// at returns the latest that is known of a ward at one holder, in any epoch.
func (t *table) at(holder, node string) wardReport {
	t.mu.Lock()
	defer t.mu.Unlock()
	if w, ok := t.relayed[[2]string{holder, node}]; ok {
		return w
	}
	if r := t.reports[holder]; r != nil {
		if i := slices.IndexFunc(r.Wards, func(w wardReport) bool { return w.Node == node }); i >= 0 {
			return r.Wards[i]
		}
	}
	return wardReport{}
}

// describe adds to a report the members that were seen within the given time. It also adds the wards of the holders
// that do not respond, and those that were taken over, which may reach this node before they reach their holder.
func (t *table) describe(r *report, lately time.Duration, responds func(id string) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	r.Wards = slices.AppendSeq(r.Wards, maps.Values(t.relayed))
	for id, other := range t.reports {
		if id == r.From {
			continue
		}
		if time.Since(t.seenAt[id]) <= lately {
			r.Sees = append(r.Sees, id)
		}
		for _, w := range other.Wards {
			if w.mustBeRead() || !responds(id) {
				r.Wards = append(r.Wards, w)
			}
		}
	}
}
