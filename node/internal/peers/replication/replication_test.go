package replication_test

import (
	"bytes"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/keyring"
	"github.com/aquifer-fleet/aquifer/internal/valkey/valkeytest"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestEmptyDiskGetsEverythingBack(t *testing.T) {
	for _, backend := range []string{"pebble", "sqlite"} {
		inBothPlaces(t, func(t *testing.T, w *world) {
			a := w.start("a", "AQUIFER_STORE_BACKEND="+backend)
			done := a.submit(w.job("ada", "done"), "replicated")
			a.awaitJob(done, job.Completed, job.WebhookDelivered)
			w.receiverDown.Store(true)
			pending := a.submit(w.job("ada", "pending"), "replicated")
			a.awaitJob(pending, job.Completed, job.WebhookPending)
			a.pause()
			a.submit(w.job("ada", "queued"), "replicated")
			later := w.job("ada", "later")
			later.DelayMS = 3_600_000
			delayed := a.submit(later, "replicated")
			unwanted := w.job("ada", "cancelled")
			unwanted.WebhookURL = ""
			cancelled := a.submit(unwanted, "replicated")
			if _, err := a.Cancel(t.Context(), cancelled); err != nil {
				t.Fatal(err)
			}
			a.die()

			w.receiverDown.Store(false)
			a = w.start("a", "AQUIFER_STORE_BACKEND="+backend)
			a.resume() // a member remembers the pause
			w.awaitWebhooks(3)
			a.awaitCopied()
			w.checkSentOnce(3)
			if got := a.awaitJob(done, job.Completed, job.WebhookDelivered); got.Result.Body != response[:9] {
				t.Errorf("the result is %+v", got.Result)
			}
			if got := a.awaitJob(delayed, job.Queued, job.WebhookNone); got.Waiting == nil || got.ExecuteAfter != got.CreatedAt+later.DelayMS {
				t.Errorf("the delayed job is %+v", got)
			}
			a.awaitJob(cancelled, job.Failed, job.WebhookNone)
			if again := a.submit(w.job("ada", "done"), ""); again != done {
				t.Errorf("the key has the job %s, want %s", again, done)
			}
			expiresRightly := w.number("PTTL", prefix+"job:"+done) > 0 && w.number("PTTL", prefix+"job:"+delayed) == -1
			if w.addresses == nil && !expiresRightly {
				t.Error("only the copy of a finished job must expire")
			}
		})
	}
}

func TestInterruptedAttemptCountsAsACrash(t *testing.T) {
	inBothPlaces(t, interruptedAttemptCountsAsACrash)
}

func interruptedAttemptCountsAsACrash(t *testing.T, w *world) {
	a := w.start("a", "AQUIFER_SHUTDOWN_TIMEOUT_SECONDS=1")
	once := w.job("ada", "hang-once")
	once.MaxRetries, once.WebhookURL = new(0), ""
	a.pause()
	onceID, againID := a.submit(once, "replicated"), a.submit(w.job("ada", "hang-again"), "replicated")
	a.resume()
	w.until("both attempts have begun", func() bool { return len(w.sent()) == 2 })
	a.flush()
	a.die()

	a = w.start("a")
	if got := a.awaitJob(onceID, job.Failed, job.WebhookNone); got.Reason != string(job.CrashedWorker) || len(w.sent()["hang-once"]) != 1 {
		t.Errorf("a job without retries ended as %+v", got)
	}
	if got := a.awaitJob(againID, job.Completed, job.WebhookDelivered); len(got.Attempts) != 2 || !got.Attempts[0].MaybeExecuted {
		t.Errorf("the attempts are %+v", got.Attempts)
	}
}

func TestRacingDuplicatesLeaveOneCopy(t *testing.T) { inBothPlaces(t, racingDuplicatesLeaveOneCopy) }

func racingDuplicatesLeaveOneCopy(t *testing.T, w *world) {
	a := w.start("a")
	a.pause()
	var clients sync.WaitGroup
	for i := range 200 {
		clients.Go(func() {
			if _, err := a.Submit(t.Context(), w.job("ada", strconv.Itoa(i/10))); err != nil {
				t.Error(err)
			}
		})
	}
	clients.Wait()
	a.die()
	a = w.start("a")
	a.resume()
	a.awaitCopied()
	w.awaitWebhooks(20)
	w.checkSentOnce(20)
}

func TestJobsAreCopiedWhenValkeyRecovers(t *testing.T) {
	for state, fail := range map[string]func(*world) (mend func()){
		"unavailable": func(w *world) func() { w.Kill(); return w.Restart },
		"full": func(w *world) func() {
			w.Do("CONFIG", "SET", "maxmemory", "1")
			return func() { w.Do("CONFIG", "SET", "maxmemory", "0") }
		},
	} {
		t.Run(state, func(t *testing.T) {
			w := newWorld(t)
			a := w.start("a")
			done := a.submit(w.job("ada", "done"), "replicated")
			w.awaitWebhooks(1)
			a.pause()
			a.submit(w.job("ada", "before"), "replicated")
			mend := fail(w)
			a.submit(w.job("ada", "during"), "sync")
			for _, key := range []string{"during", "demanded"} {
				s := w.job("ada", key)
				s.WithDurability = "replicated"
				if _, err := a.Submit(t.Context(), s); !fault.Is(err, fault.Unavailable) {
					t.Errorf("job %s demands a copy and got %v", key, err)
				}
			}
			a.awaitState(state)
			w.until("one job is counted", func() bool { return a.status().JobsWithoutCopy == 1 })
			mend()
			a.awaitCopied()
			w.until("the finished job is copied", func() bool { return w.field(done, "finished") == "1" })
			s := w.job("ada", "during")
			s.WithDurability = "replicated"
			a.submit(s, "replicated")
			a.die()

			w.start("a")
			w.awaitWebhooks(3)
			w.checkSentOnce(3)
		})
	}
}

func TestBatchReportsEachDurability(t *testing.T) {
	w := newWorld(t)
	a := w.start("a")
	for _, want := range []string{"replicated", "sync"} {
		got, err := a.SubmitBatch(t.Context(), []client.Submission{w.job("ada", want)})
		if err != nil || got[0].Receipt.Durability != want {
			t.Errorf("got %+v, %v; want the durability %q", got, err, want)
		}
		a.cable.cut()
	}
}

func TestFullValkeyStillRecordsOutcomesAndTakeovers(t *testing.T) {
	w := newWorld(t)
	a := w.start("a")
	a.pause()
	id := a.submit(w.job("ada", "k"), "replicated")
	w.Do("CONFIG", "SET", "maxmemory", "1")
	a.die()
	w.start("b", "AQUIFER_TAKEOVER_SECONDS=1")
	w.until("the copy is finished", func() bool { return w.field(id, "finished") == "1" && w.field(id, "holder") == "b" })
}

func TestFailoverThatLosesWritesIsRepaired(t *testing.T) {
	w := newWorld(t, "--repl-diskless-sync-delay", "0")
	a := w.start("a", "AQUIFER_REPLICATION_WAIT_REPLICAS=1")
	a.pause()
	a.submit(w.job("ada", "alone"), "sync")
	a.awaitState("replicas_behind")
	replica := valkeytest.Start(t, "--replicaof", "127.0.0.1", strconv.Itoa(w.Port()))
	a.awaitCopied()
	a.submit(w.job("ada", "both"), "replicated")
	replica.Do("REPLICAOF", "NO", "ONE")
	if n, _ := replica.Do("ZCARD", prefix+"held:a").AsInt64(); n != 2 {
		t.Fatalf("the replica has %d copies, want 2", n)
	}
	a.stop()

	a.run("AQUIFER_REPLICATION_WAIT_REPLICAS=0")
	a.awaitCopied()
	lease, _ := w.Do("HGET", prefix+"lease:a", "token").ToString()
	replica.Do("HSET", prefix+"lease:a", "token", lease, "insert", "0", "update", "1000000") // as if only the next insert was lost
	tail := a.submit(w.job("ada", "tail"), "replicated")
	update, _ := w.Do("HGET", prefix+"lease:a", "update").ToString()
	replica.Do("HSET", prefix+"lease:a", "update", update)
	a.cable.cut()
	a.cable.moveTo(replica.Addr)
	w.Server = replica
	w.until("the lost copy is back", func() bool { return w.field(tail, "holder") == "a" })
}

// storePlain makes a copy look like one that v0.12.0 has written without keys.
func (w *world) storePlain(id string) {
	w.t.Helper()
	owner, _ := job.ParseID(id)
	for _, field := range []string{"job", "state"} {
		plain, err := keyring.New([]string{strings.Repeat("k", 32)}).Open(owner[:], field, []byte(w.field(id, field)))
		if err != nil {
			w.t.Fatal(err)
		}
		stored, _ := keyring.New(nil).Seal(owner[:], field, plain)
		w.Do("HSET", prefix+"job:"+id, field, string(stored), "cipher", "")
	}
}

func TestCopiesAreEncryptedAndKeysRotate(t *testing.T) {
	w := newWorld(t)
	keys := func(names ...string) string {
		for i, name := range names {
			names[i] = strings.Repeat(name, 32)
		}
		return "AQUIFER_REPLICATION_KEYS=" + strings.Join(names, ",")
	}
	a := w.start("a")
	a.pause()
	id := a.submit(w.job("ada", "k"), "replicated")
	a.stop()
	w.storePlain(id)
	if !strings.Contains(w.field(id, "job"), apiKey) {
		t.Fatal("the test cannot find the API key in a plain copy")
	}
	for _, setting := range []string{keys("1"), keys("2", "1")} {
		before := w.field(id, "cipher")
		a.run(setting)
		if w.field(id, "cipher") == before || strings.Contains(w.field(id, "job"), apiKey) {
			t.Fatalf("with %s, the copy was not encrypted again", setting)
		}
		a.stop()
	}
	a.run(keys("2"))
	a.die()

	a = w.start("a", keys("1"))
	w.until("the copy is reported", func() bool { return a.status().UnreadableCopies == 1 })
	if _, err := a.Submit(t.Context(), w.job("ada", "k")); !fault.Is(err, fault.Unavailable) {
		t.Errorf("the key of an unreadable copy got %v", err)
	}
	a.stop()
	a.run(keys("3", "2"))
	w.awaitWebhooks(1)
}

func TestUnreadableCopyIsForgottenWhenItExpires(t *testing.T) {
	w := newWorld(t)
	a := w.start("a", "AQUIFER_REPLICATION_KEYS="+strings.Repeat("1", 32))
	id := a.submit(w.job("ada", "k"), "replicated")
	w.until("the copy is finished", func() bool { return w.field(id, "finished") == "1" })
	a.die()
	a = w.start("a")
	w.until("the copy is reported", func() bool { return a.status().UnreadableCopies == 1 })
	w.Do("ZADD", prefix+"inbox:a", "1", id) // its expiry
	w.until("the copy is forgotten", func() bool { s := a.status(); return s.UnreadableCopies == 0 && s.JobsToAdopt == 0 })
}

func TestHugeBodyCannotBeReplicated(t *testing.T) {
	w := newWorld(t)
	a := w.start("a", "AQUIFER_MAX_BODY_BYTES=0")
	a.pause()
	s := w.job("ada", "huge")
	s.Body, s.WithDurability = bytes.Repeat([]byte("x"), 32<<20+1), "replicated"
	if _, err := a.Submit(t.Context(), s); !fault.Is(err, fault.Invalid) {
		t.Errorf("a demand for a copy got %v", err)
	}
}

func TestValkeyCluster(t *testing.T) {
	w := newWorld(t)
	w.Server = valkeytest.StartCluster(t)
	a := w.start("a")
	a.pause()
	for i := range 550 { // more than a page
		a.submit(w.job("ada", fmt.Sprint(i)), "replicated")
	}
	a.stop()
	w.start("b", "AQUIFER_TAKEOVER_SECONDS=1")
	w.awaitWebhooks(550)
	w.checkSentOnce(550)
}

func TestDemandNeedsReplication(t *testing.T) {
	w := newWorld(t)
	s := w.job("ada", "k")
	s.WithDurability = "replicated"
	if _, err := w.start("a", "AQUIFER_REPLICATION=off").Submit(t.Context(), s); !fault.Is(err, fault.Invalid) {
		t.Errorf("got %v", err)
	}
}
