// The race detector adds allocations, and makes sync.Pool drop items at random.

//go:build !race

package admit_test

import (
	"crypto/rand"
	"errors"
	"runtime"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/admit"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
	"github.com/aquifer-fleet/aquifer/node/store/pebblestore"
	"github.com/aquifer-fleet/aquifer/node/store/sqlitestore"
)

func TestStoreWriteAllocatesAtMostBodyCopies(t *testing.T) {
	const size = 16 * mb
	for name, open := range map[string]func(dir string) (store.Store, error){
		"pebble": func(dir string) (store.Store, error) {
			return pebblestore.Open(t.Context(), pebblestore.Options{Dir: dir})
		},
		"sqlite": func(dir string) (store.Store, error) {
			return sqlitestore.Open(t.Context(), sqlitestore.Options{Path: dir + "/db"})
		},
	} {
		s, err := open(t.TempDir())
		if err != nil {
			t.Fatal(err)
		}
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		j := &job.Job{ID: job.ID{1}, Request: job.Request{UserID: "u", KeyName: "k", URL: "http://target.test/", Body: make([]byte, size)}}
		_, _ = rand.Read(j.Request.Body)
		_, err = s.Insert(t.Context(), j, store.Sync)
		err = errors.Join(err, s.Close())
		runtime.ReadMemStats(&after)
		if copies := float64(after.TotalAlloc-before.TotalAlloc) / size; err != nil || copies > admit.BodyCopies {
			t.Errorf("%s allocated %.1f times the body (%v)", name, copies, err)
		}
	}
}
