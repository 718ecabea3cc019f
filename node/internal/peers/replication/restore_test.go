package replication_test

import (
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/disk/backup"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// backUp restores a backup of the node into a new directory, which it returns.
func (m *member) backUp() string {
	t := m.w.t
	t.Helper()
	archive, err := m.Backup(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = archive.Close() }()
	return restore(t, archive)
}

// restore restores a backup into a new directory, which it returns.
func restore(t *testing.T, archive io.Reader) string {
	t.Helper()
	dir := t.TempDir()
	r, err := backup.NewReader(archive)
	if err == nil {
		err = r.Restore(filepath.Join(dir, "db"), func(string) error { return nil })
	}
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestRestoredBackupCatchesUpWithTheCopies(t *testing.T) {
	for _, variant := range []string{"pebble", "sqlite", "pebble after a takeover"} {
		inBothPlaces(t, func(t *testing.T, w *world) {
			backend, _, takenOver := strings.Cut(variant, " ")
			a := w.start("a", "AQUIFER_STORE_BACKEND="+backend, "AQUIFER_ADMIN_TOKENS="+strings.Repeat("t", 32))
			a.pause()
			done := a.submit(w.job("ada", "done"), "replicated")
			unwanted := w.job("ada", "cancelled")
			unwanted.WebhookURL = ""
			cancelled := a.submit(unwanted, "replicated")
			undelivered := w.job("ada", "undelivered")
			undelivered.WebhookURL = fmt.Sprintf("http://127.0.0.1:%d", valkeytest.FreePort(t))
			pending := a.submit(undelivered, "replicated")
			restored := a.backUp()

			if _, err := a.Cancel(t.Context(), cancelled); err != nil {
				t.Fatal(err)
			}
			a.resume()
			a.awaitJob(done, job.Completed, job.WebhookDelivered)
			a.awaitJob(pending, job.Completed, job.WebhookPending)
			a.flush()
			a.pause()
			a.submit(w.job("ada", "newer"), "replicated")
			a.die()
			heir := a
			if takenOver {
				heir = w.takeOver()
				w.awaitWebhooks(2)
			}

			a.dir = restored
			a.run()
			a.resume()
			w.awaitWebhooks(2)
			heir.awaitCopied()
			heir.awaitJob(done, job.Completed, job.WebhookDelivered)
			heir.awaitJob(cancelled, job.Failed, job.WebhookNone)
			heir.awaitJob(pending, job.Completed, job.WebhookPending)
			if takenOver {
				w.until("the restored node has no work", func() bool { return a.backlog() == 0 })
			}
			w.checkSentOnce(3)
		})
	}
}
