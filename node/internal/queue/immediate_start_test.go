package queue

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// A job that was to start immediately but has to wait keeps its position, even if a concurrent store read missed it.
func TestFailedImmediateStartKeepsItsPosition(t *testing.T) {
	bubble(t, func(t *testing.T) {
		var order []job.ID
		q := newFixture(Config{Window: 2, Settings: settings(1e9, 1), Runner: runner(func(t *Turn) Verdict {
			order = append(order, t.Entry.ID)
			time.Sleep(time.Second)
			return Ended
		})})
		l, late := laneOf("api", 1), id(4)
		p := q.Reserve(l, late)
		var entry job.Entry
		var once sync.Once
		q.disk.read = func(context.Context, job.Lane) error {
			once.Do(func() {
				if p.Start(entry, nil, nil) {
					t.Error("the job got a permit")
				}
				q.disk.join(entry)
				p.Push(entry, nil)
			})
			return nil
		}
		stop := q.start(t)
		synctest.Wait()
		if !p.Expect() {
			t.Fatal("Expect returned false")
		}
		q.add(l, 3)
		entry = q.disk.insert(l, late)
		q.disk.remove(entry) // stored as started
		q.ids = 4
		q.add(l, 3) // later jobs, which do not fit in memory
		q.idle(t)
		stop()
		q.empty(t)
		if want := []job.ID{id(1), id(2), id(3), late, id(5), id(6), id(7)}; !slices.Equal(order, want) {
			t.Errorf("went in the order %v", order)
		}
	})
}
