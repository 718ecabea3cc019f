package replication_test

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestTakeoverMovesDueWorkFirst(t *testing.T) {
	f := newFleet(t, []string{"ams", "iad"})
	var later string
	for i := range 5 {
		s := f.publicJob(fmt.Sprint("later", i))
		s.DelayMS, s.Body = 86_400_000, slices.Repeat([]byte("x"), 600_000)
		later = f.ams.submit(s, "replicated")
	}
	var due []string
	for _, key := range []string{"a", "b", "c"} {
		s := f.publicJob(key)
		s.OrderKey = "k"
		due = append(due, f.ams.submit(s, "replicated"))
	}
	f.eachCable((*cable).cut)
	f.ams.stop()
	f.Do("CONFIG", "SET", "slowlog-log-slower-than", "0", "slowlog-max-len", "100000")
	if move := f.takeOver(true); move.Left != 0 {
		t.Errorf("got %+v", move)
	}
	f.iad.awaitJob(due[2], job.Completed, job.WebhookNone)
	f.until("iad has tomorrow's jobs", func() bool { return f.iad.backlog() == 5 })
	if f.checkSentOnce(3); !slices.IsSorted(f.order) {
		t.Errorf("the jobs ran in the order %v", f.order)
	}
	if imported := f.imports("aquifer:{default/iad}:inbox:iad"); len(imported) != 8 || !slices.Equal(imported[:3], due) || imported[7] != later {
		t.Errorf("the jobs arrived in the order %v, want %v first", imported, due)
	}
}

// imports returns the jobs that were added to an inbox, in order, from Valkey's log of commands.
func (w *world) imports(inbox string) (ids []string) {
	entries, _ := w.Do("SLOWLOG", "GET", "-1").ToArray()
	for _, entry := range slices.Backward(entries) {
		fields, _ := entry.ToArray()
		if command, _ := fields[3].AsStrSlice(); command[0] == "ZADD" && command[1] == inbox {
			ids = append(ids, command[3])
		}
	}
	return ids
}

func TestSlowValkeyLeavesNoHandedJobOnTheDisk(t *testing.T) {
	a, _, _ := newWorld(t).startHandoffCluster()
	a.pause()
	a.submitOwned(5)
	a.cable.delay.Store(int64(1100 * time.Millisecond)) // longer than a handoff allows for a write to its disk
	if a.stop(); !a.log.has("left_on_disk=0") || a.log.has("failed to record handoff response") {
		t.Error("the node has kept jobs that its peers have")
	}
}
