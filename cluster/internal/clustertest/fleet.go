package clustertest

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/aquifer-fleet/aquifer/cluster"
)

// Fleet is an in-memory cluster in which every member has a View. When a method returns, its change is visible in all rosters,
// except where Hide applies. It is safe for concurrent use.
//
// mu guards the fields below it.
type Fleet struct {
	mu      sync.Mutex
	members map[string]cluster.Member
	left    []string
	views   map[string]*View // of all current and former members; a killed member's view stops changing
	// unsettled and hidden make individual views differ from the real membership.
	unsettled map[string]error
	hidden    map[[2]string]bool // keyed by viewer ID and hidden member ID
}

// View is one member's view of a Fleet.
type View struct {
	*cluster.Board
	fleet *Fleet
	id    string
}

// NewFleet returns a Fleet with the given members. A member's state defaults to active, and its address to http://<id>.
func NewFleet(members ...cluster.Member) *Fleet {
	f := &Fleet{
		members: make(map[string]cluster.Member), views: make(map[string]*View),
		unsettled: make(map[string]error), hidden: make(map[[2]string]bool),
	}
	for _, m := range members {
		f.Set(m)
	}
	return f
}

// Nodes returns n members that have only IDs: node-0, node-1 and so on.
func Nodes(n int) []cluster.Member {
	list := make([]cluster.Member, n)
	for i := range list {
		list[i] = cluster.Member{ID: fmt.Sprintf("node-%d", i)}
	}
	return list
}

// View returns the view of the member with the given ID. It panics if that member never existed.
func (f *Fleet) View(id string) *View {
	f.mu.Lock()
	defer f.mu.Unlock()
	v := f.views[id]
	if v == nil {
		panic("unknown member " + id)
	}
	return v
}

// Set adds a member, or replaces the member with the same ID.
func (f *Fleet) Set(m cluster.Member) {
	m.State = cmp.Or(m.State, cluster.Active)
	m.Address = cmp.Or(m.Address, "http://"+m.ID)
	f.change(func() {
		f.members[m.ID] = m
		f.left = slices.DeleteFunc(f.left, func(id string) bool { return id == m.ID })
		if f.views[m.ID] == nil {
			f.views[m.ID] = &View{Board: cluster.NewBoard(m), fleet: f, id: m.ID}
		}
	})
}

// Drain sets a member's state to draining.
func (f *Fleet) Drain(id string) { f.announce(id, cluster.Draining) }

// Kill removes a member from all other rosters, as if it had crashed. Its own View stops changing.
func (f *Fleet) Kill(id string) { f.change(func() { delete(f.members, id) }) }

// Leave removes a member from all other rosters and lists it in Roster.Left.
func (f *Fleet) Leave(id string) {
	f.change(func() {
		delete(f.members, id)
		f.left = append(f.left, id)
	})
}

// Unsettle makes the roster of one member unsettled; a nil error settles it again.
func (f *Fleet) Unsettle(id string, err error) { f.change(func() { f.unsettled[id] = err }) }

// Hide removes the member id from the view of the member from.
func (f *Fleet) Hide(from, id string) { f.change(func() { f.hidden[[2]string{from, id}] = true }) }

// Reveal undoes Hide.
func (f *Fleet) Reveal(from, id string) { f.change(func() { delete(f.hidden, [2]string{from, id}) }) }

// Announce sets the state of the view's member in all rosters.
func (v *View) Announce(ctx context.Context, s cluster.State) error {
	v.fleet.announce(v.id, s)
	return ctx.Err()
}

func (f *Fleet) announce(id string, s cluster.State) {
	f.change(func() {
		m, alive := f.members[id]
		if !alive {
			f.views[id].Edit(func(r *cluster.Roster) { r.Self.State = s })
			return
		}
		m.State = s
		f.members[id] = m
	})
}

// change applies step to the fleet and then updates the views of all current members.
func (f *Fleet) change(step func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	step()
	for id, self := range f.members {
		seen := slices.DeleteFunc(slices.Collect(maps.Values(f.members)), func(m cluster.Member) bool {
			return f.hidden[[2]string{id, m.ID}]
		})
		f.views[id].Edit(func(r *cluster.Roster) {
			r.Self, r.Members, r.Left, r.Unsettled = self, seen, slices.Clone(f.left), f.unsettled[id]
		})
	}
}
