package results_test

import (
	"errors"
	"strconv"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Buffered results never displace key entries.
func TestResultsDisplaceNoClaims(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	s.Kill()
	c := config(s.URL(), "a")
	c.MaxBytes = 64 << 10
	n := start(t, c)
	body := strings.Repeat("x", c.MaxBytes)
	done := make([]*job.Job, 600)
	for i := range done {
		done[i] = n.job("u", "done "+strconv.Itoa(i))
		n.Ended(ended(done[i], body), nil)
	}
	if got := n.counted("aquifer_remote_records_total", "dropped"); got < 50 {
		t.Fatalf("%v results were dropped, which shows nothing", got)
	}
	queued := make([]*job.Job, 300)
	for i := range queued {
		queued[i] = n.job("u", "queued "+strconv.Itoa(i))
		n.Stored(queued[i])
	}
	s.Restart()
	for _, j := range queued {
		waitForValue(t, s, entryKey(j), map[string]any{"job_id": j.ID.String(), "status": "queued"})
	}
	for i, j := range done {
		e := waitForValue(t, s, entryKey(j), map[string]any{"job_id": j.ID.String(), "status": "completed"})
		if named := e["result_key"] != nil; named != (s.Get(resultKey(j)) != "") {
			t.Fatalf("job %d names a result: %v, and has one: %v", i, named, !named)
		}
	}
}

// After records were dropped, Lost requests a resync, but only once the buffer has space again.
func TestDroppedRecordsTriggerAResync(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	n := start(t, config(s.URL(), "a"))
	lost := func(want bool) {
		t.Helper()
		valkeytest.Until(t, func() error {
			got, err := n.Lost(t.Context())
			if err == nil && got != want {
				err = errors.New("lost: " + strconv.FormatBool(got))
			}
			return err
		})
	}
	lost(true) // the first call always returns true
	lost(false)
	s.Pause()
	for i := range 100_000 {
		n.Stored(n.job("u", strconv.Itoa(i)))
	}
	if got := n.counted("aquifer_remote_records_total", "dropped"); got == 0 {
		t.Fatal("nothing was dropped, which shows nothing")
	}
	s.Resume()
	lost(true)
	lost(false)
}
