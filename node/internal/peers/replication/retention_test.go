package replication_test

import (
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestCopyOfAnUndeliveredResultIsKeptLikeAFailedJob(t *testing.T) {
	w := newWorld(t)
	w.receiverDown.Store(true)
	a := w.start("a")
	once := w.job("ada", "failed")
	once.WebhookMaxRetries = new(0)
	failed, pending := a.submit(once, "replicated"), a.submit(w.job("bob", "pending"), "replicated")
	w.until("both outcomes are copied", func() bool { return w.field(failed, "finished") == "1" && w.field(pending, "finished") == "-1" })
	if ttl := w.number("TTL", prefix+"job:"+pending); ttl != -1 {
		t.Errorf("the copy with a pending webhook expires in %d s", ttl)
	}
	a.die()
	a = w.start("a")
	a.awaitJob(failed, job.Completed, job.WebhookFailed)
	a.awaitCopied()
	if ttl := w.number("TTL", prefix+"job:"+failed); ttl < 7000 {
		t.Errorf("the copy expires in %d s, want two hours", ttl)
	}

	w.until("the copies are adopted", func() bool { return w.number("ZCARD", prefix+"inbox:a") == 0 })
	a.die()
	a.run("AQUIFER_FAILED_TTL_SECONDS=1", "AQUIFER_DB_MAX_BYTES=1")
	w.until("the full store has deleted the copy", func() bool { return w.number("EXISTS", prefix+"job:"+failed) == 0 })
}
