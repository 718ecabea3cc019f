package regions_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func (w *world) cutFromTarget(nodes ...*nodetest.Node) {
	for _, n := range nodes {
		w.Net.SetPath(n.Machine, w.Net.Machine("api.test"), nodetest.Path{Unreachable: true})
	}
}

func failsOver(c *node.Config) { c.Regions.Failover = "jobs" }

func (w *world) wantAllRunIn(region string) {
	w.t.Helper()
	var ids []string
	for i := range 6 {
		ids = append(ids, w.submit(w.ams[0], strconv.Itoa(i), func(s *client.Submission) { s.MaxRetries = new(0) }))
	}
	w.finish(ids...)
	w.wantRuns(len(ids))
	for _, r := range w.target.Requests() {
		if !strings.HasPrefix(sender(r), region) {
			w.t.Errorf("a job ran at %s, want %s", sender(r), region)
		}
	}
}

func TestJobsLeaveARegionThatCannotConnect(t *testing.T) {
	eachSize(t, func(_ *testing.T, w *world) {
		w.cutFromTarget(w.ams...)
		w.wantAllRunIn("iad")
	}, failsOver)
}

func TestJobsStayWhileAMemberCanConnect(t *testing.T) {
	run(t, 2, func(_ *testing.T, w *world) {
		w.cutFromTarget(w.ams[0])
		w.wantAllRunIn("ams")
	}, failsOver)
}

func TestJobsStayInTheirRegionByDefault(t *testing.T) {
	run(t, 1, func(_ *testing.T, w *world) {
		w.cutFromTarget(w.ams...)
		w.ams[0].KeepsWork = true
		w.submit(w.ams[0], "job")
		time.Sleep(30 * time.Second)
		w.wantRuns(0)
	})
}
