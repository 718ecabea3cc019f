package web_test

import (
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/node/systemtest/internal/fixture"
)

// officeSite returns a server with four workers, on which a search takes about 300 ms and a page about 20 ms.
func officeSite(seed uint64) http.HandlerFunc {
	workers, random := make(chan struct{}, 4), rand.New(rand.NewPCG(seed, 1))
	var mu sync.Mutex
	costs := map[string]time.Duration{"/": time.Millisecond, "/page": 20 * time.Millisecond, "/search": 300 * time.Millisecond}
	return func(_ http.ResponseWriter, r *http.Request) {
		mu.Lock()
		noise := time.Duration(random.Int64N(int64(4 * time.Millisecond)))
		mu.Unlock()
		workers <- struct{}{}
		time.Sleep(costs[r.URL.Path] + noise)
		<-workers
	}
}

// The office needs more than an equal share of the workers, so its pages are prompt only while they count as short. With these seeds,
// waits in the backend raise their measured cost beyond that.
func TestOfficeIsNotStarvedBesideScripts(t *testing.T) {
	const route = `routes: {api: {listen: ":3000", url: "http://web.test", trusted_proxies: [0.0.0.0/0]}}`
	for _, seed := range []uint64{13, 14, 15, 24} {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			fixture.PlayFile(t, route, func(t *testing.T, s *fixture.Stage) { playOffice(t, s, seed) })
		})
	}
}

func playOffice(t *testing.T, s *fixture.Stage, seed uint64) {
	t.Helper()
	defer servePrivately(s, officeSite(seed))()
	s.CallPort("GET", "/page").Want(t, http.StatusOK, "")
	until := time.Now().Add(20 * time.Second)
	var scripts sync.WaitGroup
	for i := range 16 {
		scripts.Go(func() {
			for time.Now().Before(until) {
				s.CallPort("GET", "/search", "X-Forwarded-For", fmt.Sprint("198.18.0.", 1+i)).Wait()
			}
		})
	}
	var pages []*fixture.ViaCall
	for ; time.Now().Before(until); time.Sleep(time.Second / 30) {
		pages = append(pages, s.CallPort("GET", "/page", "X-Forwarded-For", "198.18.1.1"))
	}
	scripts.Wait()
	var took []time.Duration
	for _, page := range pages[len(pages)/4:] {
		took = append(took, page.Want(t, http.StatusOK, "").Took)
	}
	if longest := slices.Max(took); longest > 4*time.Second {
		t.Errorf("a page took %v", longest)
	}
}
