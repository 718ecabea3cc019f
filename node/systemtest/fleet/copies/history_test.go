package copies_test

import (
	"bytes"
	"crypto/rand"
	"io"
	"testing"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/node"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

// hasText reports whether any file under a directory has a text.
func hasText(t *testing.T, fs vfs.FS, dir, text string) bool {
	t.Helper()
	names, _ := fs.List(dir) // a file has none
	for _, name := range names {
		path := fs.PathJoin(dir, name)
		var content []byte
		if f, err := fs.Open(path); err == nil { // Pebble may have deleted it
			content, _ = io.ReadAll(f)
			_ = f.Close()
		}
		if bytes.Contains(content, []byte(text)) || hasText(t, fs, path, text) {
			return true
		}
	}
	return false
}

func TestHistoryOutlivesItsNodeWithoutItsCredentials(t *testing.T) {
	run(t, "static", 2, func(w *world) {
		secret := rand.Text()
		withSecret := func(s *client.Submission) { s.Headers = map[string]string{"Authorization": secret} }
		w.Target.Reply(nodetest.Text("paid"), nodetest.Status(503), nodetest.Text("paid"))
		paid, failed := w.finish(w.job("paid", withSecret)), w.finish(w.job("failed", noRetry))
		if !hasText(w.t, w.holder.Disk.FS(), "/data", secret) {
			w.t.Fatal("the holder's files do not show the secret")
		}
		time.Sleep(35 * time.Minute)
		if hasText(w.t, w.holder.Disk.FS(), "/data", secret) {
			w.t.Error("the copy has kept its credentials")
		}
		w.ward.Kill(nodetest.ProcessDeath)
		time.Sleep(takeoverTime)
		w.wantDuplicate(w.holder, w.job("paid", withSecret), paid)
		rerun, err := w.holder.Client().Redrive(w.ctx(), failed)
		if err != nil {
			w.t.Fatal(err)
		}
		time.Sleep(time.Second)
		w.wantStatus(w.holder, job.Completed, rerun.JobID)
	})
}

func TestKeyOfAJobThatMadeRoomOutlivesItsNode(t *testing.T) {
	run(t, "static", 2, func(w *world) {
		large := func(s *client.Submission) {
			s.Body = []byte(rand.Text())
			for len(s.Body) < 900_000 {
				s.Body = append(s.Body, rand.Text()...)
			}
		}
		paid := w.job("paid", large)
		id := w.finish(paid)
		for range 6 {
			w.finish(w.job(rand.Text(), large))
		}
		time.Sleep(32 * time.Minute)
		if _, err := w.ward.Client().Get(w.ctx(), id); !fault.Is(err, fault.NotFound) {
			w.t.Fatalf("the job has not made room: %v", err)
		}
		w.ward.Kill(nodetest.ProcessDeath)
		w.wantDuplicate(w.holder, paid, id)
		time.Sleep(takeoverTime)
		w.wantHeld(w.holder, 0)
		w.wantDuplicate(w.holder, paid, id)
	}, func(c *node.Config) { c.DBMaxBytes = 10 << 20 })
}

func TestDeletionReachesTheCopyAndTheHoldersDisk(t *testing.T) {
	run(t, "static", 2, func(w *world) {
		secret := rand.Text()
		id := w.finish(w.job("private", func(s *client.Submission) { s.Body = []byte(secret) }))
		if err := w.holder.Client().Delete(w.ctx(), id); err != nil {
			w.t.Fatal(err)
		}
		w.wantHeld(w.holder, 0)
		time.Sleep(3 * time.Minute)
		if hasText(w.t, w.holder.Disk.FS(), "/data", secret) {
			w.t.Error("the holder's disk has the deleted job")
		}
	})
}

func TestRedriveAsksTheHolderOfAnAbsentNode(t *testing.T) {
	for name, restarts := range map[string]bool{"it can tell": false, "it cannot": true} {
		t.Run(name, func(t *testing.T) {
			run(t, "static", 2, func(w *world) {
				w.Target.Reply(nodetest.Status(503), nodetest.Text("ok"))
				id := w.finish(w.job("failed", noRetry))
				w.holder.Kill(nodetest.ProcessDeath)
				if restarts { // its copies of the other node may now be far behind
					w.ward.Kill(nodetest.ProcessDeath)
					w.start(w.ward)
				}
				time.Sleep(10 * time.Second)
				_, one := w.ward.Client().Redrive(w.ctx(), id)
				_, all := w.ward.Client().RedriveFailed(w.ctx(), client.RedriveFilter{})
				if fault.Is(one, fault.Conflict) != restarts || fault.Is(all, fault.Conflict) != restarts {
					w.t.Errorf("the redrive by ID: %v; by filter: %v", one, all)
				}
				time.Sleep(time.Second)
				if reran := len(w.paths()) == 2; reran == restarts {
					w.t.Errorf("the target got %v", w.paths())
				}
			})
		})
	}
}
