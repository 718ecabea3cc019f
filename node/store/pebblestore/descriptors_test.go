package pebblestore_test

import (
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/pebblestore"
)

// scarceFS has a descriptor only for every third try, once scarce is set.
type scarceFS struct {
	vfs.FS
	scarce atomic.Bool
	tries  atomic.Int64
}

func (s *scarceFS) exhausted() bool { return s.scarce.Load() && s.tries.Add(1)%3 != 0 }

func (s *scarceFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if s.exhausted() {
		return nil, syscall.EMFILE
	}
	return s.FS.Create(name, category)
}

func (s *scarceFS) ReuseForWrite(from, to string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if s.exhausted() {
		s.Rename(from, to) // as the real one does before it opens the file
		return nil, syscall.EMFILE
	}
	return s.FS.ReuseForWrite(from, to, category)
}

func TestStoreWaitsForADescriptor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		files := &scarceFS{FS: vfs.NewMem()}
		s, err := pebblestore.Open(t.Context(), pebblestore.Options{Dir: "store", FS: files, MaxBytes: 16 << 20})
		if err != nil {
			t.Fatal(err)
		}
		files.scarce.Store(true)
		for i := 0; files.tries.Load() < 30 && !t.Failed(); i++ {
			j := benchJob(int64(i))
			j.Request.Body = make([]byte, 100<<10)
			if _, err := s.Insert(t.Context(), j, store.Default); err != nil {
				t.Error(err)
			}
			time.Sleep(time.Second)
		}
		files.scarce.Store(false)
		if err := s.Close(); err != nil {
			t.Error(err)
		}
	})
}
