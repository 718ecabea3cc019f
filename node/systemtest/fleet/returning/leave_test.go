package returning_test

import (
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/nodetest"
)

func TestStoppingNodeCopiesItsResultsToAPeerThatReturnsLate(t *testing.T) {
	run(t, "static", func(_ *testing.T, w *world) {
		finished := w.submit(w.a, "finished", "", 0)
		w.result(w.a, finished)
		delayed := w.submit(w.a, "delayed", "", time.Minute)
		w.b.Kill(nodetest.ProcessDeath)
		var stopping sync.WaitGroup
		stopping.Go(func() { w.a.Stop() })
		time.Sleep(8 * time.Second)
		w.b.Start()
		stopping.Wait()
		w.result(w.b, delayed)
		w.result(w.b, finished)
	})
}
