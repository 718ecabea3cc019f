package sqlitestore

import (
	"errors"
	"path/filepath"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/aquifer-fleet/aquifer/node/store"
)

func TestWaitingWritesShareACommitAndFailAlone(t *testing.T) {
	for name, c := range map[string]struct {
		failing string // the statement of the write that then fails
		commits int64
	}{
		"without a change": {`DELETE FROM overrides WHERE 0`, 1},
		"after a change":   {`INSERT INTO overrides VALUES ('undone', x'')`, 3}, // the last two are not yet in the group
	} {
		synctest.Test(t, func(t *testing.T) {
			s, err := Open(t.Context(), Options{Path: filepath.Join(t.TempDir(), "db"), FlushInterval: time.Minute})
			if err != nil {
				t.Fatal(err)
			}
			defer s.Close()
			var writers sync.WaitGroup
			s.lock <- struct{}{}
			for i := range 5 {
				query, want := `INSERT INTO overrides VALUES (hex(randomblob(8)), x'')`, error(nil)
				if i == 2 {
					query, want = c.failing, store.ErrStale
				}
				writers.Go(func() {
					got := s.update(t.Context(), false, func(db *database) error { return errors.Join(db.change(query), want) })
					if !errors.Is(got, want) {
						t.Errorf("%s: write %d returned %v, want %v", name, i, got, want)
					}
				})
				synctest.Wait()
			}
			<-s.lock
			writers.Wait()
			if rows, _ := s.Number(`SELECT count(*) FROM overrides`); rows != 4 || s.commits.Load() != c.commits {
				t.Errorf("%s: %d rows in %d commits, want 4 in %d", name, rows, s.commits.Load(), c.commits)
			}
		})
	}
}
