package health_test

import (
	"encoding/json"
	"fmt"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// swapDisk kills a node, starts it on a disk, and returns its former one.
func (f *fleet) swapDisk(name string, disk *nodetest.Disk) (former *nodetest.Disk) {
	n := f.nodes[name]
	n.Kill(nodetest.ProcessDeath)
	former, n.Disk = n.Disk, disk
	n.Start()
	time.Sleep(15 * time.Second)
	return former
}

func lossOf(name, data string) string {
	return fmt.Sprintf("Node %s has returned with another disk, and has lost %s. .* `aquifer cluster forget %[1]s` .*", name, data)
}

func TestLostDiskIsAFaultInAllRegionsUntilItIsForgotten(t *testing.T) {
	run(t, "ams-1 ord-1", nil, func(f *fleet) {
		ams, ord := f.nodes["ams-1"], f.nodes["ord-1"]
		for _, id := range []string{"one", "two"} {
			if _, err := ams.Client().Append(f.t.Context(), client.SessionName{ID: id}, "m", json.RawMessage("1")); err != nil {
				f.t.Fatal(err)
			}
		}
		f.submit("ams-1", 3, time.Hour)
		time.Sleep(5 * time.Second)
		f.swapDisk("ams-1", nodetest.NewDisk())
		f.want("ams-1 ord-1", lossOf("ams-1", "3 jobs and 2 WebSocket transcripts"))

		ams.Stop()
		ord.Stop()
		ord.Start()
		ams.Start()
		time.Sleep(15 * time.Second)
		f.want("ams-1 ord-1", lossOf("ams-1", "3 jobs and 2 WebSocket transcripts"))

		got, err := ord.Client().ForgetNode(f.t.Context(), "ams-1")
		if err != nil || got.Jobs != 3 || got.Transcripts != 2 || !got.Returned {
			f.t.Errorf("got %+v, %v", got, err)
		}
		f.want("ams-1 ord-1", "")
		if _, err := ams.Client().ForgetNode(f.t.Context(), "ams-1"); !fault.Is(err, fault.Conflict) {
			f.t.Errorf("a running node without a loss: %v", err)
		}
	})
}

var unreplicated = map[string]string{"ord-1": "AQUIFER_REPLICATION=off", "ord-2": "AQUIFER_REPLICATION=off"}

func TestLossEndsWithTheFormerDiskOrAtTheNodeItself(t *testing.T) {
	run(t, "ams-1 ord-1 ord-2", unreplicated, func(f *fleet) {
		f.submit("ord-1", 8, time.Hour)
		former := f.swapDisk("ord-2", nodetest.NewDisk())
		f.want("ord-1 ord-2", lossOf("ord-2", "[1-7] jobs?"))
		f.swapDisk("ord-2", former)
		f.want("ord-1 ord-2", "")

		f.swapDisk("ord-2", nodetest.NewDisk())
		f.want("ord-1", lossOf("ord-2", "[1-7] jobs?"))
		if got, err := f.nodes["ord-2"].Client().ForgetNode(f.t.Context(), "ord-2"); err != nil || !got.Returned {
			f.t.Errorf("got %+v, %v", got, err)
		}
		f.want("ord-1 ord-2", "")
	})
}

func TestEmptyDiskAfterAHandoffIsNoFault(t *testing.T) {
	run(t, "ams-1 ord-1 ord-2", unreplicated, func(f *fleet) {
		f.submit("ord-1", 8, time.Hour)
		n := f.nodes["ord-2"]
		n.Stop()
		n.Disk = nodetest.NewDisk()
		n.Start()
		time.Sleep(15 * time.Second)
		f.want("ord-1 ord-2", "")
	})
}
