package sqlitestore_test

import (
	"bytes"
	"errors"
	"math/rand/v2"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/disk/purge"
	"github.com/aquifer-fleet/aquifer/internal/disk/purge/purgetest"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/sqlitestore"
)

// expireMost stores jobs of many sizes, and expires most in random order, which makes SQLite move rows between pages.
func expireMost(t *testing.T, s *sqlitestore.Store, jobs, maxWords int) (live []*job.Job, secrets []string) {
	random := rand.New(rand.NewPCG(2, 2)) // with this seed, secure_delete misses a row
	var all []*job.Job
	for n := range jobs {
		j := newJob(n + 1)
		j.Request.UserID = purgetest.Secret()
		j.Request.Body = bytes.Repeat([]byte(j.Request.UserID+" "), 1+random.IntN(maxWords))
		insert(t, s, j)
		all = append(all, j)
	}
	random.Shuffle(jobs, func(a, b int) { all[a], all[b] = all[b], all[a] })
	for _, j := range all[jobs/4:] {
		finish(t, s, j)
		secrets = append(secrets, j.Request.UserID)
		time.Sleep(time.Millisecond)
	}
	time.Sleep(time.Hour)
	if n, err := s.Expire(t.Context(), time.Now(), jobs); n != len(secrets) || err != nil {
		t.Fatalf("%d of %d jobs expired: %v", n, len(secrets), err)
	}
	return all[:jobs/4], secrets
}

func TestExpiredJobLeavesTheDiskAndIsInNoCheckpoint(t *testing.T) {
	for name, c := range map[string]struct {
		jobs, maxWords int
		earlier        bool
	}{
		"moved rows":                       {jobs: 1000, maxWords: 30},
		"free pages of an earlier version": {jobs: 200, maxWords: 3000, earlier: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				path, copied := newPath(t), newPath(t)
				s := open(t, path)
				if c.earlier {
					ok(t, s.Exec(`PRAGMA secure_delete = OFF`))
				}
				live, secrets := expireMost(t, s, c.jobs, c.maxWords)
				if c.earlier {
					ok(t, s.Close())
					s = open(t, path)
				}
				if len(purgetest.Search(t, vfs.Default, filepath.Dir(path), secrets...)) == 0 {
					t.Fatal("the search finds nothing before the purge")
				}
				ok(t, s.Checkpoint(t.Context(), copied))
				time.Sleep(purge.Delay + time.Second)
				for name, file := range map[string]string{"store": path, "copy": copied} {
					if found := purgetest.Search(t, vfs.Default, filepath.Dir(file), secrets...); len(found) > 0 {
						t.Errorf("the %s has %d of %d secrets", name, len(found), len(secrets))
					}
				}
				insert(t, s, newJob(c.jobs+1))
				ok(t, s.Close())
				checkIntact(t, path, live)
				checkIntact(t, copied, live)
			})
		})
	}
}

func checkIntact(t *testing.T, path string, jobs []*job.Job) {
	t.Helper()
	s := open(t, path)
	for _, j := range jobs {
		if got, err := s.Get(t.Context(), j.ID); err != nil || !bytes.Equal(got.Job.Request.Body, j.Request.Body) {
			t.Fatalf("job %v has changed: %v", j.ID, err)
		}
	}
	ok(t, s.Close())
	var result string
	if ok(t, rawDatabase(t, path).QueryRowContext(t.Context(), `PRAGMA integrity_check`).Scan(&result)); result != "ok" {
		t.Error(result)
	}
}

func TestErasingResumesAfterAWriteOnAFullDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, large := open(t, newPath(t)), newJob(1)
		large.Request.Body = make([]byte, 200<<10)
		ok(t, s.Exec(`PRAGMA max_page_count = 40`))
		for range 3 {
			if _, err := s.Insert(t.Context(), large, store.Default); !errors.Is(err, store.ErrFull) {
				t.Fatalf("got %v, want ErrFull", err)
			}
			if mode, err := s.Number(`PRAGMA secure_delete`); mode != 1 || err != nil {
				t.Fatalf("secure_delete is %d: %v", mode, err)
			}
			time.Sleep(10 * time.Second)
		}
	})
}

func TestPurgeSparesThePointerMapsOfAutoVacuum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := open(t, newPath(t))
		ok(t, s.Exec(`PRAGMA auto_vacuum = INCREMENTAL`))
		ok(t, s.Exec(`VACUUM`))
		expireMost(t, s, 600, 3000)
		time.Sleep(purge.Delay + time.Second)
		if n, err := s.Number(`SELECT count(*) FROM pragma_integrity_check WHERE integrity_check != 'ok'`); n != 0 || err != nil {
			t.Errorf("the integrity check has %d findings: %v", n, err)
		}
	})
}
