package regions_test

import (
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/client"
)

func TestMovedKeyIsFoundAfterItsMinimumWithoutDelayingNewJobs(t *testing.T) {
	run(t, 2, func(t *testing.T, w *world) {
		ids := []string{w.submit(w.ams[0], "a", delayed), w.submit(w.ams[0], "b", delayed), w.submit(w.ams[0], "c", delayed)}
		w.retire()
		w.finish(ids...)
		time.Sleep(32 * time.Minute)
		for i, name := range []string{"a", "b", "c"} {
			if w.submit(w.ord[0], name) != ids[i] {
				t.Errorf("the repeat of %s became a new job", name)
			}
		}
		if w.submit(w.ord[0], "a", func(s *client.Submission) { s.Body = []byte("other") }) == ids[0] {
			t.Error("another payload is a duplicate")
		}
		began := time.Now()
		if w.submit(w.ord[0], "new"); time.Since(began) >= 30*time.Millisecond {
			t.Errorf("a new job has waited %v for another region", time.Since(began))
		}
	})
}
