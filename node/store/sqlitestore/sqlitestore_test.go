package sqlitestore_test

import (
	"database/sql"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/sqlitestore"
	"github.com/aquifer-fleet/aquifer/node/store/storetest"
	"github.com/aquifer-fleet/aquifer/redirect"
)

var (
	_ redirect.Pins   = (*sqlitestore.Store)(nil)
	_ store.KeyFinder = (*sqlitestore.Store)(nil)
)

func TestConformance(t *testing.T) {
	if dir, err := os.MkdirTemp("/dev/shm", "sqlitestore"); err == nil { //nolint:usetesting // the suite's syncs take a minute on a disk
		t.Setenv("TMPDIR", dir)
		t.Cleanup(func() { ok(t, os.RemoveAll(dir)) })
	}
	statements := make(map[string]bool)
	opener := func(o sqlitestore.Options) storetest.Opener {
		return func(t *testing.T) func() (store.Store, error) {
			o := o
			o.Path = newPath(t)
			return func() (store.Store, error) {
				s, err := sqlitestore.Open(t.Context(), o)
				if err != nil {
					return nil, err
				}
				t.Cleanup(func() {
					for _, query := range s.Statements() {
						statements[query] = true
					}
				})
				return s, nil
			}
		}
	}
	modes := map[string]time.Duration{"flush": 100 * time.Millisecond, "sync": 0}
	if testing.Short() { // the modes differ only in when they sync, and SQLite is slow under the race detector
		delete(modes, "sync")
	}
	for name, interval := range modes {
		t.Run(name, func(t *testing.T) { storetest.Run(t, opener(sqlitestore.Options{FlushInterval: interval})) })
		t.Run(name+" with a ledger", func(t *testing.T) {
			storetest.RunLedger(t, opener(sqlitestore.Options{FlushInterval: interval, Ledger: true}))
		})
	}
	t.Run("no statement scans or sorts a table of jobs", func(t *testing.T) { checkPlans(t, statements) })
}

func checkPlans(t *testing.T, statements map[string]bool) {
	path := newPath(t)
	ok(t, open(t, path).Close())
	db := rawDatabase(t, path)
	for query := range statements {
		if strings.HasPrefix(query, "CREATE TABLE IF NOT EXISTS") { // the store adds such a table with its first record
			_, err := db.ExecContext(t.Context(), query)
			ok(t, err)
		}
	}
	dml := regexp.MustCompile(`^\s*(SELECT|INSERT|UPDATE|DELETE) `)
	// These partial indexes hold only the rows that their queries want.
	allowed := regexp.MustCompile(`INDEX states_(open|flushed)$`)
	slow := regexp.MustCompile(`^SCAN (jobs|states|payloads|tombstones|pins)|TEMP B-TREE`)
	for query := range statements {
		if !dml.MatchString(query) || strings.Contains(query, "sqlite_schema") {
			continue
		}
		args := slices.Repeat([]any{1}, strings.Count(query, "?"))
		rows, err := db.QueryContext(t.Context(), "EXPLAIN QUERY PLAN "+query, args...)
		ok(t, err)
		for rows.Next() {
			var step string
			ok(t, rows.Scan(new(int), new(int), new(int), &step))
			if slow.MatchString(step) && !allowed.MatchString(step) {
				t.Errorf("%s in %s", step, query)
			}
		}
		ok(t, errors.Join(rows.Err(), rows.Close()))
	}
}

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newPath(t *testing.T) string { return filepath.Join(t.TempDir(), "aquifer.db") }

// open opens a store in flush mode until the test ends.
func open(t *testing.T, path string) *sqlitestore.Store {
	t.Helper()
	s, err := sqlitestore.Open(t.Context(), sqlitestore.Options{Path: path, FlushInterval: time.Minute, Ledger: true})
	ok(t, err)
	t.Cleanup(func() { _ = s.Close() }) // tests of Close check its error themselves
	return s
}

// rawDatabase opens a file as another program would, and runs the given SQL.
func rawDatabase(t *testing.T, path string, queries ...string) *sql.DB {
	t.Helper()
	db, err := sql.Open("sqlite", path)
	ok(t, err)
	db.SetMaxOpenConns(1)
	t.Cleanup(func() { ok(t, db.Close()) })
	for _, query := range queries {
		_, err := db.ExecContext(t.Context(), query)
		ok(t, err)
	}
	return db
}

func jobID(n int) job.ID { return job.ID{14: byte(n >> 8), 15: byte(n)} }

func newJob(n int) *job.Job {
	now := time.Now()
	return &job.Job{ID: jobID(n), CreatedAt: now.UnixMilli(), Deadline: now.Add(time.Hour).UnixMilli(), Request: job.Request{
		UserID: "user", KeyName: fmt.Sprint("key-", n), URL: "http://target.test/", Method: "POST", Body: []byte("request"),
	}}
}

func insert(t *testing.T, s store.Store, j *job.Job) job.Entry {
	t.Helper()
	got, err := s.Insert(t.Context(), j, store.Default)
	if err != nil || got.Holder != nil {
		t.Fatalf("insert: %+v, %v", got, err)
	}
	return got.Entry
}

// finish completes a job that has made no attempt, and keeps it for an hour.
func finish(t *testing.T, s store.Store, j *job.Job) {
	t.Helper()
	next, _ := job.State{}.Finish(job.End{Status: job.Completed, At: time.Now().UnixMilli(), Keep: time.Hour.Milliseconds()})
	_, err := s.Finish(t.Context(), store.Finish{Job: j, Next: next})
	ok(t, err)
}

func get(t *testing.T, s store.Store, n int) job.Snapshot {
	t.Helper()
	x, err := s.Get(t.Context(), jobID(n))
	ok(t, err)
	return x
}

func collect[T any](t *testing.T, all func(func(T, error) bool)) (list []T) {
	t.Helper()
	for x, err := range all {
		ok(t, err)
		list = append(list, x)
	}
	return list
}
