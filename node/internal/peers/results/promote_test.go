package results_test

import (
	"fmt"
	"maps"
	"regexp"
	"strconv"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Nodes of earlier releases read both, so a promoted claim must equal the entry that a free key gets.
func TestPromotedClaimEqualsAWrittenEntry(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	n := start(t, config(s.URL(), "a"))
	shared := n.job("u", "shared")
	shared.Request.Scope = job.ScopeShared
	for _, j := range []*job.Job{n.job("u", "k"), shared} {
		stored := func() map[string]any {
			n.Stored(j)
			got := waitForValue(t, s, entryKey(j), map[string]any{"job_id": j.ID.String()})
			if left, _ := s.Do("TTL", entryKey(j)).AsInt64(); left < 10_700 || left > 10_800 {
				t.Errorf("%v is kept for %d s", got, left)
			}
			if at, _ := got["recorded_at"].(float64); int64(at) < j.CreatedAt {
				t.Errorf("%v is older than its job", got)
			}
			delete(got, "recorded_at")
			return got
		}
		written := stored()
		s.Do("DEL", entryKey(j))
		n.mustClaim(j)
		if promoted := stored(); !maps.Equal(promoted, written) {
			t.Errorf("got %v, want %v", promoted, written)
		}
	}
}

func TestConfirmationSendsLessThanAnEntry(t *testing.T) {
	t.Parallel()
	s := valkeytest.Start(t)
	n := start(t, config(s.URL(), "a"))
	jobs := make([]*job.Job, 200)
	for i := range jobs {
		jobs[i] = n.job("u", fmt.Sprint(i))
		n.mustClaim(jobs[i])
	}
	s.Do("CONFIG", "RESETSTAT")
	s.Pause() // the confirmations form batches
	for _, j := range jobs {
		n.Stored(j)
	}
	s.Resume()
	valkeytest.Until(t, func() error {
		if got := n.counted("aquifer_remote_records_total", "written"); int(got) < len(jobs) {
			return fmt.Errorf("%v records are written", got)
		}
		return nil
	})
	stats, _ := s.Do("INFO", "stats").ToString()
	sent, _ := strconv.Atoi(regexp.MustCompile(`total_net_input_bytes:(\d+)`).FindStringSubmatch(stats)[1])
	if each, entry := sent/len(jobs), len(s.Get(entryKey(jobs[0]))); each >= entry {
		t.Errorf("a confirmation takes %d bytes, and its entry has %d", each, entry)
	}
	for _, j := range jobs {
		n.wantDuplicate(n.job("u", j.Request.KeyName), j, job.Queued)
	}
}

func TestClaimIsConfirmedAfterValkeyForgetsTheScript(t *testing.T) {
	t.Parallel()
	s, a, b := pair(t)
	for i := range 3 {
		j := a.job("u", fmt.Sprint(i))
		a.mustClaim(j)
		a.Stored(j)
		waitForValue(t, s, entryKey(j), map[string]any{"job_id": j.ID.String()})
		b.wantDuplicate(b.job("u", j.Request.KeyName), j, job.Queued)
		s.Do("SCRIPT", "FLUSH")
	}
}

// One batch has jobs whose keys changed hands while it waited.
func TestBatchKeepsTheOrderOfEachKey(t *testing.T) {
	t.Parallel()
	s, a, b := pair(t)
	discarded, finished, replaced, foreign := a.job("u", "discarded"), a.job("u", "finished"), a.job("u", "replaced"), b.job("u", "foreign")
	a.mustClaim(discarded)
	a.mustClaim(finished)
	a.mustClaim(replaced)
	b.mustClaim(foreign)
	a.Stored(replaced)
	waitForValue(t, s, entryKey(replaced), map[string]any{"job_id": replaced.ID.String()})

	s.Pause()
	successor, last := a.job("u", "replaced"), a.job("u", "last")
	a.Stored(discarded)
	a.Void(discarded)
	a.Stored(finished)
	a.Ended(ended(finished, ""), nil)
	a.Void(replaced)
	a.Stored(successor)
	a.Stored(a.job("u", "foreign"))
	a.Stored(last)
	s.Resume()

	waitForValue(t, s, entryKey(last), map[string]any{"job_id": last.ID.String()})
	waitForValue(t, s, entryKey(finished), map[string]any{"status": "completed"})
	waitForValue(t, s, entryKey(successor), map[string]any{"job_id": successor.ID.String()})
	waitForValue(t, s, entryKey(foreign), map[string]any{"claim": foreign.ID.String()})
	if text := s.Get(entryKey(discarded)); text != "" {
		t.Errorf("the discarded job has the entry %s", text)
	}
}
