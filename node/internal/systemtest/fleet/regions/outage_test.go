package regions_test

import (
	"testing"
	"time"
)

func TestHostThatHasRespondedInOneRegionIsAwaitedInAnother(t *testing.T) {
	run(t, 1, func(_ *testing.T, w *world) {
		w.finish(w.submit(w.ams[0], "before"))
		time.Sleep(3 * time.Second)
		w.target.Stop()
		id := w.submit(w.iad[0], "during")
		time.Sleep(time.Minute)
		w.target.Start()
		w.finish(id)
		w.wantRuns(2)
	})
}
