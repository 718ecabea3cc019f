package keylookup

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/jobs/ordering"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// ordered implements Config.Ordered for a single order key.
func (n *testNode) ordered(context.Context, job.OrderHash, uint64) (ordering.Part, error) {
	return ordering.Part{First: n.firstOrdered.Load(), MayMove: true}, nil
}

func (n *testNode) findOrdered() (ordering.Part, error) {
	return n.service.Load().FindOrdered(n.t.Context(), OrderQuery{Key: job.OrderHash{1, 2, 3}})
}

func TestOrderedJobIsFoundWhileItMoves(t *testing.T) {
	group(t, 3, func(t *testing.T, nodes []*testNode) {
		asker, giver, taker := nodes[0], nodes[1], nodes[2]
		_, _ = giver.findOrdered()
		_, _ = taker.findOrdered()
		giver.firstOrdered.Store(&ordering.Position{Seq: 7})
		giver.delay.Store(int64(100 * time.Millisecond))
		time.AfterFunc(50*time.Millisecond, func() { taker.firstOrdered.Store(giver.firstOrdered.Swap(nil)) })
		if got, err := asker.findOrdered(); err != nil || got.First == nil {
			t.Errorf("got %+v, %v; want the job", got, err)
		}
	})
}

func TestNewMemberLearnsOfAnAbsentHolder(t *testing.T) {
	group(t, 3, func(t *testing.T, nodes []*testNode) {
		holder, survivor, joiner := nodes[0], nodes[1], nodes[2]
		_, _ = holder.findOrdered()
		holder.stop()
		survivor.see(joiner)
		joiner.see(survivor)
		joiner.restart()
		for range 3 {
			if _, err := joiner.findOrdered(); err == nil || !strings.Contains(err.Error(), "node a may have earlier jobs") {
				t.Fatalf("got %v, want a fault that names the holder", err)
			}
			time.Sleep(maxSilence / 3)
		}
		if _, err := joiner.findOrdered(); err != nil {
			t.Errorf("the holder is not given up: %v", err)
		}
	})
}
