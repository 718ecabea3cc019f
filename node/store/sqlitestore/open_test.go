package sqlitestore_test

import (
	"bytes"
	"compress/gzip"
	"errors"
	"flag"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/sqlitestore"
)

func readFile(t *testing.T, path string) []byte {
	t.Helper()
	data, err := os.ReadFile(path)
	ok(t, err)
	return data
}

// copyFiles copies a database with its WAL, as a crash would leave them, and returns the path of the copy.
func copyFiles(t *testing.T, path string) string {
	to := newPath(t)
	for _, suffix := range []string{"", "-wal"} {
		ok(t, os.WriteFile(to+suffix, readFile(t, path+suffix), 0o600))
	}
	return to
}

// wantRefused checks that Open fails with the given text, and changes neither the file nor the number of copies beside it.
func wantRefused(t *testing.T, path, text string) error {
	t.Helper()
	before := readFile(t, path)
	_, err := sqlitestore.Open(t.Context(), sqlitestore.Options{Path: path})
	if err == nil || !strings.Contains(err.Error(), text) || !strings.Contains(err.Error(), path) {
		t.Fatalf("got %v, want an error with the path and %q", err, text)
	}
	if copies, _ := filepath.Glob(path + ".*"); len(copies) > 0 || !bytes.Equal(before, readFile(t, path)) {
		t.Errorf("the file was changed, or copies were left: %v", copies)
	}
	return err
}

func TestOtherDatabasesAreRefusedUnchanged(t *testing.T) {
	for query, text := range map[string]string{
		`CREATE TABLE orders (id); CREATE TABLE customers (id)`: "its tables are customers, orders",
		`PRAGMA journal_mode = WAL; CREATE TABLE orders (id)`:   "its tables are orders",
		`CREATE TABLE jobs (id, url, status)`:                   "jobs lacks the columns user_id, idempotent_key_hash",
		`PRAGMA application_id = 0x1234`:                        "its application_id is 0x1234",
	} {
		path := newPath(t)
		ok(t, rawDatabase(t, path, query).Close())
		_ = wantRefused(t, path, text)
	}
	t.Run("with its tables in the WAL", func(t *testing.T) {
		path := newPath(t)
		rawDatabase(t, path, `PRAGMA journal_mode = WAL; CREATE TABLE orders (id)`)
		_ = wantRefused(t, copyFiles(t, path), "its tables are orders")
	})
	t.Run("not a database", func(t *testing.T) {
		path := newPath(t)
		ok(t, os.WriteFile(path, []byte("some notes\n"), 0o600))
		_ = wantRefused(t, path, "not a SQLite database")
	})
	t.Run("newer schema", func(t *testing.T) {
		path := newPath(t)
		ok(t, open(t, path).Close())
		ok(t, rawDatabase(t, path, `PRAGMA user_version = 99`).Close())
		if err := wantRefused(t, path, "version 99"); !errors.Is(err, store.ErrVersion) {
			t.Errorf("got %v, want ErrVersion", err)
		}
	})
}

func TestOpenFileIsLocked(t *testing.T) {
	path := filepath.Join(t.TempDir(), "new directory", "100% odd?#.db")
	s := open(t, path)
	if _, err := sqlitestore.Open(t.Context(), sqlitestore.Options{Path: path}); err == nil || !strings.Contains(err.Error(), "open elsewhere") {
		t.Errorf("got %v", err)
	}
	insert(t, s, newJob(1))
	for _, name := range []string{path, path + "-wal"} {
		if info, err := os.Stat(name); err != nil || info.Size() == 0 || info.Mode().Perm() != 0o600 {
			t.Errorf("%s: %v, %v", name, info, err)
		}
	}
	get(t, open(t, copyFiles(t, path)), 1)
}

var writeFixture = flag.Bool("write-fixture", false, "create the fixture of the current schema version if it is missing")

// TestSchemaVersion1Opens reads a file that a build with schema version 1 wrote. The fixture must never change.
func TestSchemaVersion1Opens(t *testing.T) {
	const fixture = "testdata/version1.db.gz"
	synctest.Test(t, func(t *testing.T) { // the fixture's times are relative to the start of virtual time
		if _, err := os.Stat(fixture); err != nil && *writeFixture {
			createFixture(t, fixture)
		}
		unzipped, err := gzip.NewReader(bytes.NewReader(readFile(t, fixture)))
		ok(t, err)
		data, err := io.ReadAll(unzipped)
		ok(t, err)
		path, ctx := newPath(t), t.Context()
		ok(t, os.WriteFile(path, data, 0o600))
		s := open(t, path)

		holder, err := s.FindKey(ctx, newJob(1).Request.Key())
		if err != nil || holder.ID != jobID(1) || string(get(t, s, 1).Job.Request.Body) != "request" {
			t.Errorf("queued job: %+v, %v", holder, err)
		}
		if list, err := s.Interrupted(ctx); err != nil || len(list) != 1 || list[0].Entry.ID != jobID(2) {
			t.Errorf("interrupted: %+v, %v", list, err)
		}
		if list := collect(t, s.Pending(ctx)); len(list) != 1 || list[0].ID != jobID(3) || get(t, s, 3).State.Attempts[0].Status != 503 {
			t.Errorf("retries: %+v", list)
		}
		if list := collect(t, s.Waiting(ctx, job.Deliveries)); len(list) != 1 || list[0].ID != jobID(4) {
			t.Errorf("webhooks: %+v", list)
		}
		if list, err := s.LedgerBatch(ctx, 10); err != nil || len(list) != 1 || list[0].ID != jobID(4) {
			t.Errorf("ledger: %+v, %v", list, err)
		}
		if all, err := s.Overrides(ctx, time.Now()); err != nil || all["target.test"].RPS != 2 {
			t.Errorf("overrides: %+v, %v", all, err)
		}
		if region, err := s.Pinned(ctx, [32]byte{1}); err != nil || region != "ams" {
			t.Errorf("pin: %q, %v", region, err)
		}
		finish(t, s, newJob(1))
		if e := insert(t, s, newJob(5)); e.Order <= get(t, s, 4).Webhook.Order {
			t.Errorf("sequence number %d was used before", e.Order)
		}
	})
}

func createFixture(t *testing.T, name string) {
	path, ctx := newPath(t), t.Context()
	s := open(t, path)
	insert(t, s, newJob(1))
	ok(t, s.Begin(ctx, insert(t, s, newJob(2)), job.State{Tried: 1}, time.Now()))
	retried := insert(t, s, newJob(3))
	ok(t, s.Begin(ctx, retried, job.State{Tried: 1}, time.Now()))
	next, _ := job.State{Tried: 1}.Retry(job.Attempt{Number: 1, Status: 503}, time.Now().Add(time.Minute).UnixMilli())
	ok(t, s.Retry(ctx, retried, next))
	hooked := newJob(4)
	hooked.Request.WebhookURL = "http://receiver.test/"
	insert(t, s, hooked)
	finish(t, s, hooked)
	ok(t, s.Override(ctx, "target.test", store.Override{RPS: 2}))
	ok(t, s.Pin(ctx, [32]byte{1}, "ams", time.Now().Add(time.Hour)))
	ok(t, s.Close())

	var zipped bytes.Buffer
	w := gzip.NewWriter(&zipped)
	_, err := w.Write(readFile(t, path))
	ok(t, errors.Join(err, w.Close(), os.MkdirAll(filepath.Dir(name), 0o755)))
	ok(t, os.WriteFile(name, zipped.Bytes(), 0o644))
}

// A full disk can end a checkpoint after its first page, and has no room for the index that a read-only connection makes of the WAL.
func TestOpenAfterAPartialCheckpointNeedsNoSpace(t *testing.T) {
	original, large := newPath(t), newJob(1)
	large.Request.Body = make([]byte, 100_000) // the database grows, so the WAL has its first page
	insert(t, open(t, original), large)
	path := copyFiles(t, original)
	data := readFile(t, path)
	data[30]++ // the header now counts 256 pages that the file lacks
	ok(t, os.WriteFile(path, data, 0o600))
	get(t, open(t, path), 1)
	if _, err := os.Stat(path + "-shm"); err == nil {
		t.Error("Open created the index")
	}
}

func TestBallastExistsWhileTheStoreIsOpen(t *testing.T) {
	path := newPath(t)
	s := open(t, path)
	_, err := os.Stat(path + "-ballast")
	ok(t, err)
	ok(t, s.Close())
	if files, _ := filepath.Glob(path + "*"); len(files) != 1 {
		t.Errorf("a closed store has the files %v", files)
	}
}
