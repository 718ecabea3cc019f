package batchrun

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
)

// senderOf returns a sender of 100 lines, of which one batch has finished some.
func senderOf(completed, failed int, d batchwire.Details) *sender {
	j := &journal{offsets: make(map[key]int64)}
	for i := range byte(100) {
		j.offsets[key{i}] = noResult
	}
	b := batchwire.Batch{RequestCounts: batchwire.Counts{Total: 50, Completed: completed, Failed: failed}, Aquifer: d}
	return &sender{journal: j, running: []*part{{Batch: b}}}
}

func TestRunStopsOnlyIfTheOtherLinesWouldFailToo(t *testing.T) {
	for _, c := range []struct {
		completed, failed int
		last, waiting     string
		want              string
	}{
		{0, 19, "401 key", "", "<nil>"},
		{0, 20, "400 model", "", "20 calls in a row failed alike: 400 model"},
		{1, 20, "400 too long", "", "<nil>"},
		{1, 20, "429 no credit", "", "20 calls in a row"},
		{0, 100, "401 key", "", "<nil>"},
		{0, 0, "", batchwire.Unreachable, "no call has got through"},
		{1, 0, "", batchwire.Unreachable, "<nil>"},
		{0, 0, "", "the target responds with 429", "<nil>"},
	} {
		synctest.Test(t, func(t *testing.T) {
			s := senderOf(c.completed, c.failed, batchwire.Details{SameErrors: c.failed, LastError: c.last, Waiting: c.waiting})
			_ = s.reasonToStop()
			time.Sleep(2 * maxStall)
			if got := fmt.Sprint(s.reasonToStop()); !strings.HasPrefix(got, c.want) {
				t.Errorf("%+v: got %s", c, got)
			}
			if s.KeepGoing = true; s.reasonToStop() != nil {
				t.Errorf("%+v: --keep-going has stopped", c)
			}
		})
	}
}
