package groups

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/fleetstate"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// oneGroup is a store with one group, which takes a millisecond to read.
type oneGroup struct {
	store.Grouper
	members []store.GroupMember
	reads   atomic.Int64
}

func (g *oneGroup) Members(context.Context, job.GroupHash) ([]store.GroupMember, error) {
	g.reads.Add(1)
	time.Sleep(time.Millisecond)
	return g.members, nil
}

// otherNodes responds to each search with its members.
type otherNodes struct {
	Peers
	members []Member
}

func (p *otherNodes) Search(context.Context, Query) View { return View{Members: p.members} }

func TestNewFollowersShareOneReadOfTheMembers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stored, peers, logger := new(oneGroup), new(otherNodes), slog.New(slog.DiscardHandler)
		table, err := fleetstate.Open(t.Context(), fleetstate.Config{Logger: logger})
		if err != nil {
			t.Fatal(err)
		}
		s := New(Config{
			Store: stored, Peers: peers, Table: table, Logger: logger,
			Incomplete: func(job.GroupHash) bool { return false },
		})
		addMember := func(n byte, deadline int64) *job.Job {
			j := &job.Job{ID: job.ID{n}, Request: job.Request{Group: "q1"}, Deadline: deadline}
			m := store.GroupMember{Digest: store.Digest{ID: j.ID, Key: uint64(n)}, Deadline: deadline}
			stored.members = append(stored.members, m)
			s.Accepted(t.Context(), j)
			return j
		}
		addFollowers := func(when string, reads int64, total int, deadline int64) {
			t.Helper()
			for range 2 {
				var all sync.WaitGroup
				for i := range byte(20) {
					all.Go(func() {
						j := &job.Job{ID: job.ID{0, i}, Request: job.Request{After: "q1"}}
						if s.Prepare(t.Context(), j); j.Awaits.Total != total || j.Deadline != deadline {
							t.Errorf("%s: got %d members and the deadline %d, want %d and %d",
								when, j.Awaits.Total, j.Deadline, total, deadline)
						}
						s.Accepted(t.Context(), j)
					})
				}
				all.Wait()
			}
			if got := stored.reads.Swap(0); got != reads {
				t.Errorf("%s: got %d reads of the members, want %d", when, got, reads)
			}
		}
		end := func(i int, j *job.Job) {
			m := &stored.members[i]
			m.Status, m.ExpiresAt = job.Completed, time.Now().Add(time.Hour).UnixMilli()
			s.Finished(j)
		}

		early := addMember(1, 100)
		addMember(2, 200)
		addFollowers("at first", 1, 2, 200)
		late := addMember(3, 300)
		addFollowers("after a new member", 1, 3, 300)
		end(0, early)
		addFollowers("after an early member's end", 0, 3, 300)
		end(2, late)
		addFollowers("after the latest member's end", 1, 3, 200)
		peers.members = []Member{{ID: job.ID{2}, Key: 2, Deadline: 200}, {ID: job.ID{4}, Key: 4, Deadline: 400}}
		addFollowers("with members on a peer", 0, 4, 400)
		time.Sleep(censusFor)
		addFollowers("later", 1, 4, 400)
	})
}
