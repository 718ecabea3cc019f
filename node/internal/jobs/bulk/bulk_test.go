package bulk

import (
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestLateFailureHoldsOnlyItsOrderKey(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		tickets, done := new(Pipelines).Open([]*job.Request{
			{KeyName: "0", OrderKey: "a"}, {KeyName: "1", OrderKey: "a"}, {KeyName: "2"}, {KeyName: "3", OrderKey: "a"}, {KeyName: "4", OrderKey: "b"},
		})
		defer done()
		var stored []int
		var running sync.WaitGroup
		for i, ticket := range tickets {
			running.Go(func() {
				time.Sleep(time.Duration(len(tickets) - i))
				if i > 1 && ticket.Enter(Store) == nil {
					stored = append(stored, i)
				}
				ticket.End(i == 0)
			})
		}
		if running.Wait(); !slices.Equal(stored, []int{2, 4}) {
			t.Errorf("stored %v", stored)
		}
	})
}

func TestPipelinesWithACommonKeyTakeTurns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var p Pipelines
		start := time.Now()
		_, done := p.Open([]*job.Request{{KeyName: "a"}, {KeyName: "b"}})
		time.AfterFunc(time.Second, done)
		p.Open([]*job.Request{{KeyName: "c"}})
		if time.Since(start) != 0 {
			t.Error("a pipeline with other keys has waited")
		}
		if p.Open([]*job.Request{{KeyName: "d"}, {KeyName: "a"}}); time.Since(start) != time.Second {
			t.Error("two pipelines have one key")
		}
	})
}
