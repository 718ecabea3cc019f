package purge_test

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/internal/disk/purge"
	"github.com/aquifer-fleet/aquifer/internal/disk/purge/purgetest"
)

func ok(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// sizedFS reports a fixed amount of free space.
type sizedFS struct {
	vfs.FS
	free uint64
}

func (s *sizedFS) GetDiskUsage(string) (vfs.DiskUsage, error) {
	return vfs.DiskUsage{TotalBytes: 1 << 30, AvailBytes: s.free}, nil
}

type silentLogger struct{ pebble.Logger }

func (silentLogger) Infof(string, ...any) {}

func key(n int) []byte { return fmt.Appendf(nil, "j%06d", n) }

// backlog returns a database of small tables and several levels, with a secret in each of n records of 4 KB.
func backlog(t *testing.T, n int) (_ purge.Pebble, _ *sizedFS, secrets []string) {
	fsys := &sizedFS{FS: vfs.NewMem(), free: 1 << 30}
	logs := &purge.LogFS{FS: fsys}
	opts := &pebble.Options{
		FS: logs, FormatMajorVersion: pebble.FormatColumnarBlocks, MemTableSize: 1 << 20, LBaseMaxBytes: 1 << 20,
		Logger: silentLogger{pebble.DefaultLogger},
	}
	for i := range opts.TargetFileSizes {
		opts.TargetFileSizes[i] = 128 << 10
	}
	db, err := pebble.Open("db", opts)
	ok(t, err)
	t.Cleanup(func() { ok(t, db.Close()) })
	random, value := rand.NewChaCha8([32]byte{}), make([]byte, 4<<10)
	for i := range n {
		secrets = append(secrets, purgetest.Secret())
		random.Read(value)
		copy(value, secrets[i])
		ok(t, db.Set(key(i), value, pebble.NoSync))
	}
	return purge.Pebble{DB: db, FS: logs, Dir: "db", Kinds: "j"}, fsys, secrets
}

func TestPurgeRewritesOnlyTheTablesNearDeletions(t *testing.T) {
	const records = 10_000 // more than one step
	p, fsys, secrets := backlog(t, records)
	ok(t, p.DB.Compact(t.Context(), key(0), key(records), true))
	if cost, err := p.Purge(t.Context()); cost != 0 || err != nil {
		t.Errorf("rewrote %d bytes without a deletion: %v", cost, err)
	}
	for round := range 3 {
		var deleted []string
		for _, n := range []int{round, records/2 + round, records - 1 - round} {
			ok(t, p.DB.Delete(key(n), pebble.NoSync))
			deleted = append(deleted, secrets[n])
		}
		cost, err := p.Purge(t.Context())
		if cost == 0 || cost > records*4<<10/10 || err != nil {
			t.Errorf("rewrote %d bytes: %v", cost, err)
		}
		p.DB.TestOnlyWaitForCleaning()
		if found := purgetest.Search(t, fsys, "db", append(deleted, secrets[100])...); len(found) != 1 || found[0] != secrets[100] {
			t.Errorf("found %v, want only the live %s", found, secrets[100])
		}
	}
}

func TestPurgeCoversEveryLevelAndLogDuringWrites(t *testing.T) { synctest.Test(t, purgeDuringWrites) }

func purgeDuringWrites(t *testing.T) {
	p, fsys, secrets := backlog(t, 2000)
	var deleted []string
	for n := 0; n < len(secrets); n += 3 {
		ok(t, p.DB.Delete(key(n), pebble.NoSync))
		deleted = append(deleted, secrets[n])
	}
	written := make(chan error)
	go func() {
		var err error
		for n := range 1000 {
			err = errors.Join(err, p.DB.Set(key(3*n+1), make([]byte, 4<<10), pebble.NoSync))
		}
		written <- err
	}()
	_, err := p.Purge(t.Context())
	ok(t, errors.Join(err, <-written))
	synctest.Wait() // a running compaction keeps the tables that existed when it began
	if found := purgetest.Search(t, fsys, "db", deleted...); len(found) > 0 {
		t.Errorf("%d of %d deleted values remain", len(found), len(deleted))
	}
}

func TestNeitherPurgeNorCopyFillsTheDisk(t *testing.T) {
	p, fsys, _ := backlog(t, 500)
	ok(t, p.DB.Compact(t.Context(), key(0), key(500), true))
	ok(t, p.DB.Delete(key(1), pebble.NoSync))
	fsys.free = 100 << 10
	if cost, err := p.Purge(t.Context()); cost != 0 || err == nil {
		t.Errorf("rewrote %d bytes: %v", cost, err)
	}
	if err := purge.CopyPebble(t.Context(), p.DB, fsys, "copy"); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("copy: %v", err)
	}
	if _, err := fsys.Stat("copy"); err == nil {
		t.Error("the failed copy remains")
	}
}

func TestCopyHasExactlyTheLiveRecords(t *testing.T) {
	const records, deleted = 3000, 500 // more than one table
	p, fsys, secrets := backlog(t, records)
	ok(t, p.DB.DeleteRange(key(0), key(deleted), pebble.NoSync))
	ok(t, purge.CopyPebble(t.Context(), p.DB, fsys, "copy"))
	if found := purgetest.Search(t, fsys, "copy", secrets[:deleted]...); len(found) > 0 {
		t.Errorf("the copy has %d deleted values", len(found))
	}
	db, err := pebble.Open("copy", &pebble.Options{FS: fsys, Logger: silentLogger{pebble.DefaultLogger}})
	ok(t, err)
	defer db.Close()
	it, err := db.NewIter(nil)
	ok(t, err)
	defer it.Close()
	n := deleted
	for it.First(); it.Valid() && string(it.Value()[:len(secrets[n])]) == secrets[n]; it.Next() {
		n++
	}
	if n != records {
		t.Errorf("record %d is missing or wrong: %v", n, it.Error())
	}
}
