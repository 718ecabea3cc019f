package results_test

import (
	"errors"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/results"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Remind rewrites the records that the previous process may not have written. It leaves other jobs' records alone.
func TestRemind(t *testing.T) {
	t.Parallel()
	s, a, b := pair(t)
	done, queued, rerun := a.job("u", "done"), a.job("u", "queued"), a.job("u", "rerun")
	rerun.RedriveOf = done.ID
	if err := a.Remind(t.Context(), each(nil, ended(done, "text"), job.Snapshot{Job: queued}, ended(rerun, "text"))); err != nil {
		t.Fatal(err)
	}
	b.wantDuplicate(b.job("u", "done"), done, job.Completed)
	b.wantDuplicate(b.job("u", "queued"), queued, job.Queued)
	b.mustClaim(b.job("u", "rerun"))
	waitForValue(t, s, resultKey(done), map[string]any{"body": "text"})

	a.Ended(ended(done, "te"), []byte("text")) // the node retains only a prefix of this body
	waitForValue(t, s, resultKey(done), map[string]any{"body": "text"})
	if err := a.Remind(t.Context(), each(nil, ended(done, "te"))); err != nil {
		t.Fatal(err)
	}
	waitForValue(t, s, resultKey(done), map[string]any{"body": "text"})

	theirs := b.job("u", "theirs")
	b.mustClaim(theirs)
	b.Stored(theirs)
	waitForValue(t, s, entryKey(theirs), map[string]any{"job_id": theirs.ID.String()})
	if err := a.Remind(t.Context(), each(nil, job.Snapshot{Job: a.job("u", "theirs")})); err != nil {
		t.Fatal(err)
	}
	waitForValue(t, s, entryKey(theirs), map[string]any{"job_id": theirs.ID.String()})

	errDisk := errors.New("the disk is on fire")
	if err := a.Remind(t.Context(), each(errDisk, job.Snapshot{Job: queued})); !errors.Is(err, errDisk) {
		t.Errorf("got %v", err)
	}
	s.Kill()
	if err := a.Remind(t.Context(), each(nil, job.Snapshot{Job: queued})); err == nil {
		t.Error("the claim returned no job")
	}
}

// Remind skips a job that may still be discarded, and frees the key of a job that was discarded.
func TestRemindOfDiscardedJobs(t *testing.T) {
	t.Parallel()
	s, a, b := pair(t)
	open, void, done := a.job("u", "open"), a.job("u", "void"), a.job("u", "done")
	a.Stored(void)
	waitForValue(t, s, entryKey(void), map[string]any{"job_id": void.ID.String()})
	for _, j := range []*job.Job{open, void, done} {
		j.DirectOnly = true
	}
	failed := job.Snapshot{Job: void, State: job.State{Status: job.Failed, Reason: "upstream_overloaded"}}
	if err := a.Remind(t.Context(), each(nil, job.Snapshot{Job: open}, failed, ended(done, "text"))); err != nil {
		t.Fatal(err)
	}
	b.mustClaim(b.job("u", "open"))
	b.mustClaim(b.job("u", "void"))
	if got := s.Get(resultKey(void)); got != "" {
		t.Errorf("it has left %s", got)
	}
	b.wantDuplicate(b.job("u", "done"), done, job.Completed)
}

// With claims disabled, Remind writes nothing for an unfinished job.
func TestRemindWithoutClaimsSkipsUnfinishedJobs(t *testing.T) {
	c := config("valkey://127.0.0.1:1", "a")
	c.Claims = false
	n := start(t, c)
	if err := n.Remind(t.Context(), each(nil, job.Snapshot{Job: n.job("u", "k")})); err != nil {
		t.Error(err)
	}
	var none *results.Region
	if err := none.Remind(t.Context(), each(nil, ended(n.job("u", "k"), "text"))); err != nil {
		t.Error(err)
	}
}
