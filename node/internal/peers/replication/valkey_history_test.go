package replication_test

import (
	"regexp"
	"strconv"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// complete runs a job, and waits until its copy has the outcome.
func (m *member) complete(s client.Submission) string {
	w := m.w
	w.t.Helper()
	id := m.submit(s, "replicated")
	w.until("the outcome is copied", func() bool { return w.field(id, "finished") == "1" })
	return id
}

// expire deletes copies as the end of their minimum retention would. A running node may still have an update to send, which
// writes the copy again.
func (m *member) expire(ids ...string) {
	for _, id := range ids {
		m.w.Do("DEL", prefix+"job:"+id, prefix+"key:"+m.w.field(id, "key"))
		m.w.Do("ZREM", prefix+"held:"+m.id, id)
	}
}

// fail cancels a job before it runs.
func (m *member) fail(s client.Submission) string {
	w := m.w
	w.t.Helper()
	s.DelayMS = 60_000
	id := m.submit(s, "replicated")
	if _, err := m.Cancel(w.t.Context(), id); err != nil {
		w.t.Fatal(err)
	}
	w.until("the outcome is copied", func() bool { return w.field(id, "finished") == "1" })
	return id
}

func (m *member) repeats(s client.Submission, id string) bool {
	m.w.t.Helper()
	got, err := m.Submit(m.w.t.Context(), s)
	if err != nil {
		m.w.t.Fatal(err)
	}
	return got.JobID == id
}

func TestCopyOfAFailedJobOutlastsItsIdempotencyKey(t *testing.T) {
	w := newWorld(t)
	a := w.start("a")
	id := a.fail(w.job("ada", "failed"))
	check := func() {
		t.Helper()
		const day = 24 * 3600
		copied, key := w.number("TTL", prefix+"job:"+id), w.number("TTL", prefix+"key:"+w.field(id, "key"))
		if copied < 13*day || copied > 14*day || key < 7000 || key > 7200 {
			t.Errorf("the copy expires in %d s and its key in %d s", copied, key)
		}
	}
	check()
	a.die()
	a = w.start("a")
	a.awaitJob(id, job.Failed, job.WebhookDelivered)
	a.awaitCopied()
	check()
}

func TestRepeatOfAnOldJobOfALostNodeIsADuplicate(t *testing.T) {
	w := newWorld(t)
	a, b := w.start("a"), w.start("b")
	payment, reused := w.job("ada", "payment"), w.job("ada", "reused")
	paid, earlier := a.complete(payment), a.complete(reused)
	a.die()
	a.expire(paid, earlier)
	w.Do("ZADD", prefix+"nodes", "1", "a") // its lease has lapsed

	if !b.repeats(payment, paid) {
		t.Error("the repeat ran before the takeover")
	}
	reused.Body = []byte("another job")
	if b.repeats(reused, earlier) {
		t.Error("another payload is a duplicate")
	}
	if _, err := b.TakeOver(t.Context(), "a"); err != nil {
		t.Fatal(err)
	}
	w.until("b has the records", func() bool { return w.number("ZCARD", prefix+"keepers") == 1 })
	if !b.repeats(payment, paid) {
		t.Error("the repeat ran after the takeover")
	}
}

func TestEmptyDiskGetsItsOldIdempotencyKeysExceptTheDeletedOnes(t *testing.T) {
	w := newWorld(t)
	a := w.start("a")
	payment, erased := w.job("ada", "payment"), w.job("bob", "erased")
	paid, deleted := a.complete(payment), a.complete(erased)
	a.expire(deleted)
	if err := a.Delete(t.Context(), deleted); err != nil {
		t.Fatal(err)
	}
	a.die()
	a.expire(paid)
	a = w.start("a")
	if !a.repeats(payment, paid) || a.repeats(erased, deleted) {
		t.Errorf("after the restore, the target has got %v", w.sent())
	}

	w.until("a deletion has freed the imported key", func() bool {
		_ = a.Delete(t.Context(), paid) // it finds nothing until the import
		records, _ := w.Do("ZRANGEBYLEX", prefix+"records", "["+paid, "("+paid+"g").AsStrSlice()
		return len(records) == 0
	})
	if a.repeats(payment, paid) {
		t.Error("a deleted key is still held")
	}
}

func TestHistoryGivesWayBeforeValkeyIsShortOfMemory(t *testing.T) {
	w := newWorld(t)
	a := w.start("a")
	old, recent := a.fail(w.job("ada", "old")), a.fail(w.job("ada", "recent"))
	a.complete(w.job("ada", "payment"))
	if w.number("ZCARD", prefix+"records") != 1 {
		t.Fatal("the completed job has left no record")
	}

	info, _ := w.Do("INFO", "memory").ToString()
	used, _ := strconv.Atoi(regexp.MustCompile(`used_memory:(\d+)`).FindStringSubmatch(info)[1])
	w.Do("CONFIG", "SET", "maxmemory", strconv.Itoa(used*21/10)) // transcripts still have room
	waiting := w.job("ada", "waiting")
	waiting.DelayMS = 60_000
	queued := a.submit(waiting, "replicated")
	w.until("the history is gone", func() bool {
		w.Do("ZADD", prefix+"history", "XX", "1", old) // each time, because a late update of the copy resets its age
		return w.number("EXISTS", prefix+"records", prefix+"job:"+old) == 0
	})
	if w.number("EXISTS", prefix+"job:"+recent, prefix+"job:"+queued) != 2 {
		t.Error("a job has lost its copy within its minimum retention")
	}
}
