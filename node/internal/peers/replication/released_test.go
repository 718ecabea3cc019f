package replication_test

import (
	"compress/gzip"
	"context"
	"encoding/hex"
	"log/slog"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/valkey/link"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/peers/replication"
	"github.com/aquifer-fleet/aquifer/node/internal/telemetry/usage"
)

// The fixtures of the releases, and the addresses in their jobs.
const (
	fixturesV030     = "testdata/v0.3.0/"
	fixturesV040     = "testdata/v0.4.0/"
	fixturesV050     = "testdata/v0.5.0/"
	fixturesV060     = "testdata/v0.6.0/"
	fixturesV070     = "testdata/v0.7.0/"
	fixturesV080     = "testdata/v0.8.0/"
	fixturesV090     = "testdata/v0.9.0/"
	fixturesV0100    = "testdata/v0.10.0/"
	fixturesV0110    = "testdata/v0.11.0/"
	fixturesV0120    = "testdata/v0.12.0/"
	fixturesV0130    = "testdata/v0.13.0/"
	releasedKey      = "kkkkkkkkkkkkkkkkkkkkkkkkkkkkkkkk"
	releasedTarget   = "127.0.0.1:9000"
	releasedReceiver = "127.0.0.1:9001"
)

func TestCopiesOfV030AreAdoptedAndTheirWorkRuns(t *testing.T) { checkReleasedCopies(t, fixturesV030) }
func TestCopiesOfV040AreAdoptedAndTheirWorkRuns(t *testing.T) { checkReleasedCopies(t, fixturesV040) }
func TestCopiesOfV050AreAdoptedAndTheirWorkRuns(t *testing.T) { checkReleasedCopies(t, fixturesV050) }

func TestCopiesOfV060AreAdoptedAndTheirWorkRuns(t *testing.T) {
	checkReleasedCopies(t, fixturesV060, "first", "second", "third")
}

func TestCopiesOfV070AreAdoptedAndTheirWorkRuns(t *testing.T) {
	checkReleasedCopies(t, fixturesV070, "first", "second", "third")
}

func TestCopiesOfV080AreAdoptedAndTheirWorkRuns(t *testing.T) {
	checkReleasedCopies(t, fixturesV080, "first", "second", "third")
}

func TestCopiesOfV090AreAdoptedAndTheirWorkRuns(t *testing.T) {
	checkReleasedCopies(t, fixturesV090, "first", "second", "third")
}

func TestCopiesOfV0100AreAdoptedAndTheirWorkRuns(t *testing.T) {
	checkReleasedCopies(t, fixturesV0100, "first", "second", "third")
}

func TestCopiesOfV0110AreAdoptedAndTheirWorkRuns(t *testing.T) {
	checkReleasedCopies(t, fixturesV0110, "first", "second", "third")
}

func TestCopiesOfV0120AreAdoptedAndTheirWorkRuns(t *testing.T) {
	checkReleasedCopies(t, fixturesV0120, "first", "second", "third")
}

func TestCopiesOfV0130AreAdoptedAndTheirWorkRuns(t *testing.T) {
	checkReleasedCopies(t, fixturesV0130, "first", "second", "third")
}

func TestCopiedUsersOfV060CanBeRevoked(t *testing.T) { checkReleasedUsers(t, fixturesV060) }
func TestCopiedUsersOfV070CanBeRevoked(t *testing.T) { checkReleasedUsers(t, fixturesV070) }
func TestCopiedUsersOfV080CanBeRevoked(t *testing.T) { checkReleasedUsers(t, fixturesV080) }
func TestCopiedUsersOfV090CanBeRevoked(t *testing.T) { checkReleasedUsers(t, fixturesV090) }

func TestCopiedUsersOfV0100CanBeRevoked(t *testing.T) { checkReleasedUsers(t, fixturesV0100) }
func TestCopiedUsersOfV0110CanBeRevoked(t *testing.T) { checkReleasedUsers(t, fixturesV0110) }
func TestCopiedUsersOfV0120CanBeRevoked(t *testing.T) { checkReleasedUsers(t, fixturesV0120) }
func TestCopiedUsersOfV0130CanBeRevoked(t *testing.T) { checkReleasedUsers(t, fixturesV0130) }

func TestCopiedUsageOfV0100IsRead(t *testing.T) {
	written := time.Date(2027, time.January, 3, 8, 0, 0, 0, time.UTC)
	l, _ := usage.Open(t.Context(), nil, slog.New(slog.DiscardHandler), written) // it has no store that could fail
	if err := l.CompareCopies(t.Context(), releasedReplicator(t, fixturesV0100), written); err != nil {
		t.Fatal(err)
	}
	got, err := l.Totals(t.Context(), usage.DayOf(written), usage.Key{Route: "site"})
	if err != nil || len(got) != 2 || got[1].User != "ip-203.0.113.7" || got[1].Calls != 2 {
		t.Errorf("got %+v, %v", got, err)
	}
}

func TestCopiedUsageOfV0110IsRead(t *testing.T) {
	checkReleasedVisitors(t, fixturesV0110, time.Date(2027, time.January, 4, 15, 0, 0, 0, time.UTC))
}

func TestCopiedUsageOfV0120IsRead(t *testing.T) {
	checkReleasedVisitors(t, fixturesV0120, time.Date(2027, time.January, 5, 9, 0, 0, 0, time.UTC))
}

func TestCopiedUsageOfV0130IsRead(t *testing.T) {
	checkReleasedVisitors(t, fixturesV0130, time.Date(2027, time.January, 8, 4, 0, 0, 0, time.UTC))
}

func checkReleasedVisitors(t *testing.T, fixtures string, written time.Time) {
	l, _ := usage.Open(t.Context(), nil, slog.New(slog.DiscardHandler), written) // it has no store that could fail
	if err := l.CompareCopies(t.Context(), releasedReplicator(t, fixtures), written); err != nil {
		t.Fatal(err)
	}
	got, err := l.Totals(t.Context(), usage.DayOf(written), usage.Key{Route: "site"})
	if err != nil || len(got) != 1 || got[0].User != "(visitors)" || got[0].Calls != 3 {
		t.Errorf("got %+v, %v", got, err)
	}
}

// releasedReplicator returns a Replicator for a release's copies that has not started.
func releasedReplicator(t *testing.T, fixtures string) *replication.Valkey {
	w := worldWithCopies(t, fixtures)
	r, err := replication.NewValkey(
		replication.Config{NodeID: "a", Keys: []string{releasedKey}, Logger: slog.New(slog.DiscardHandler)},
		replication.ValkeyConfig{Target: link.Target{URL: w.URL()}, Group: "default"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(r.Close)
	return r
}

func checkReleasedUsers(t *testing.T, fixtures string) {
	r := releasedReplicator(t, fixtures)
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	users := usersOfAnEmptyDisk(ctx)
	users.KeepCopy(ctx, oneWrite{r, stop})
	if !users.EndsCall("bob", 1) {
		t.Error("a node without Bob's token has not revoked him")
	}
}

func checkReleasedCopies(t *testing.T, fixtures string, ordered ...string) {
	worldWithCopies(t, fixtures).start("a", "AQUIFER_REPLICATION_KEYS="+releasedKey).checkReleasedJobs(ordered)
}

func worldWithCopies(t *testing.T, fixtures string) *world {
	w := newWorld(t)
	commands, err := os.ReadFile(fixtures + "copies.txt")
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(commands)) {
		command := strings.Split(strings.TrimSuffix(line, "\n"), " ")
		for i := 2; i < len(command); i++ {
			value, err := hex.DecodeString(command[i])
			if err != nil {
				t.Fatal(err)
			}
			command[i] = string(value)
		}
		w.Do(command...)
	}
	return w
}

func TestBackupsOfV030RestoreAndTheirWorkRuns(t *testing.T) { checkReleasedBackups(t, fixturesV030) }
func TestBackupsOfV040RestoreAndTheirWorkRuns(t *testing.T) { checkReleasedBackups(t, fixturesV040) }
func TestBackupsOfV050RestoreAndTheirWorkRuns(t *testing.T) { checkReleasedBackups(t, fixturesV050) }

func TestBackupsOfV060RestoreAndTheirWorkRuns(t *testing.T) {
	checkReleasedBackups(t, fixturesV060, "first", "second", "third")
}

func TestBackupsOfV070RestoreAndTheirWorkRuns(t *testing.T) {
	checkReleasedBackups(t, fixturesV070, "first", "second", "third")
}

func TestBackupsOfV080RestoreAndTheirWorkRuns(t *testing.T) {
	checkReleasedBackups(t, fixturesV080, "first", "second", "third")
}

func TestBackupsOfV090RestoreAndTheirWorkRuns(t *testing.T) {
	checkReleasedBackups(t, fixturesV090, "first", "second", "third")
}

func TestBackupsOfV0100RestoreAndTheirWorkRuns(t *testing.T) {
	checkReleasedBackups(t, fixturesV0100, "first", "second", "third")
}

func TestBackupsOfV0110RestoreAndTheirWorkRuns(t *testing.T) {
	checkReleasedBackups(t, fixturesV0110, "first", "second", "third")
}

func TestBackupsOfV0120RestoreAndTheirWorkRuns(t *testing.T) {
	checkReleasedBackups(t, fixturesV0120, "first", "second", "third")
}

func TestBackupsOfV0130RestoreAndTheirWorkRuns(t *testing.T) {
	checkReleasedBackups(t, fixturesV0130, "first", "second", "third")
}

func checkReleasedBackups(t *testing.T, fixtures string, ordered ...string) {
	for _, backend := range []string{"pebble", "sqlite"} {
		t.Run(backend, func(t *testing.T) {
			w := newWorld(t)
			file, err := os.Open(fixtures + backend + ".tar.gz")
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = file.Close() }()
			archive, err := gzip.NewReader(file)
			if err != nil {
				t.Fatal(err)
			}
			a := w.member("a", "AQUIFER_STORE_BACKEND="+backend, "AQUIFER_TRUSTED_NETWORKS=loopback") // some stores have had tokens
			a.dir = restore(t, archive)
			a.run()
			defer a.stop()
			if _, err := a.ResumeTarget(t.Context(), releasedTarget); err != nil {
				t.Fatal(err)
			}
			a.checkReleasedJobs(ordered)
		})
	}
}

// checkReleasedJobs checks that the queued job runs, that both webhooks arrive, and that all three keys are kept.
// ordered lists further jobs, which must run in that order.
func (m *member) checkReleasedJobs(ordered []string) {
	t := m.w.t
	m.w.awaitWebhooks(2)
	for _, key := range []string{"completed", "undelivered", "queued"} {
		got, err := m.Submit(t.Context(), client.Submission{
			UserID: "ada", IdempotentKey: key, Method: "POST", URL: "http://" + releasedTarget + "/" + key, Body: []byte("request"),
			Headers: map[string]string{"Authorization": apiKey},
		})
		if err != nil || !got.Duplicate || got.PayloadMismatch {
			t.Errorf("a repeat of %s got %+v, %v", key, got, err)
		}
	}
	m.w.until("all jobs were sent", func() bool { return len(m.w.sent()) > len(ordered) })
	m.w.checkSentOnce(1 + len(ordered))
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	if got := slices.DeleteFunc(m.w.order, func(key string) bool { return key == "queued" }); !slices.Equal(got, ordered) {
		t.Errorf("the ordered jobs ran as %q", got)
	}
}
