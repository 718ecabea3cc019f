package replication_test

import (
	"os"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestVolumeUnderANewIDRunsEachJobOnce(t *testing.T) {
	w := newWorld(t)
	a, b := w.start("a"), w.member("b")
	a.pause()
	copied := a.submit(w.job("u", "copied"), "replicated")
	cancelled := a.submit(w.job("u", "cancelled"), "replicated")
	uncopied := a.submit(w.job("u", "uncopied"), "replicated")
	a.stop()
	if err := os.CopyFS(b.dir, os.DirFS(a.dir)); err != nil {
		t.Fatal(err)
	}
	a.run()
	w.until("the job is cancelled", func() bool { _, err := a.Cancel(t.Context(), cancelled); return err == nil })
	a.awaitJob(cancelled, job.Failed, job.WebhookDelivered)
	a.stop()
	w.Do("DEL", prefix+"job:"+uncopied)

	b.run()
	defer b.stop()
	w.until("b has the copy, so no takeover can repeat the job", func() bool { return w.field(copied, "holder") == "b" })
	b.resume()
	b.awaitJob(copied, job.Completed, job.WebhookDelivered)
	b.awaitJob(uncopied, job.Completed, job.WebhookDelivered)
	b.awaitJob(cancelled, job.Failed, job.WebhookDelivered)
	w.checkSentOnce(2)
}
