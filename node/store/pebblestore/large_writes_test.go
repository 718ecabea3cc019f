package pebblestore

import (
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// slowTables is a file system on which each new table takes a second.
type slowTables struct{ vfs.FS }

func (fs slowTables) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	if strings.HasSuffix(name, ".sst") {
		time.Sleep(time.Second)
	}
	return fs.FS.Create(name, category)
}

func TestLargeWritesDoNotStallSmallOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := openInMemory(t, slowTables{vfs.NewMem()})
		payload := make([]byte, 10<<20)
		var large sync.WaitGroup
		var done atomic.Int32
		for n := range byte(4) {
			large.Go(func() {
				defer done.Add(1)
				time.Sleep(time.Duration(n) * time.Millisecond)
				finishWith(t, s, job.ID{1, n}, payload)
			})
		}
		for n := byte(0); done.Load() < 4; n++ {
			time.Sleep(300 * time.Millisecond)
			start := time.Now()
			finishWith(t, s, job.ID{2, n}, []byte("small"))
			if took := time.Since(start); took > 100*time.Millisecond {
				t.Errorf("a small job took %v", took)
			}
		}
		large.Wait()
	})
}
