package overload

import (
	"context"
	"io"
	"math/rand/v2"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
)

const (
	// Patience is how long both users wait for a response.
	Patience = 5 * time.Second
	// Duration is the length of a run.
	Duration = 30 * time.Second
	// Window is the last part of a run, which is measured.
	Window = 15 * time.Second

	// A report takes 200 to 600 ms.
	meanReportWork = 400 * time.Millisecond
	pageWork       = 20 * time.Millisecond
	pageInterval   = 250 * time.Millisecond
	reloadAfter    = time.Second
)

// Users are a heavy user who requests reports at random times, and a light user who loads pages. Neither slows down when the service
// does. Each has a bearer token.
type Users struct {
	URL       string
	Transport http.RoundTripper
	// Load is the work that the heavy user requests, as a multiple of the service's capacity.
	Load float64
	// Seed decides the times and sizes of the reports.
	Seed uint64

	mu      sync.Mutex
	results []result
}

// Run sends requests until ctx ends.
func (u *Users) Run(ctx context.Context) {
	var requests sync.WaitGroup
	defer requests.Wait()
	requests.Go(func() {
		ctxtime.Every(ctx, pageInterval, func(ctx context.Context) {
			requests.Go(func() { u.loadPage(ctx) })
		})
	})
	random := rand.New(rand.NewPCG(u.Seed, 0))
	meanGap := float64(meanReportWork) / Workers / u.Load
	next := time.Now()
	for ctxtime.Sleep(ctx, time.Until(next)) {
		work := time.Duration((0.5 + random.Float64()) * float64(meanReportWork))
		requests.Go(func() { u.requestReport(ctx, work) })
		next = next.Add(time.Duration(random.ExpFloat64() * meanGap))
	}
}

func (u *Users) requestReport(ctx context.Context, work time.Duration) {
	ctx, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()
	u.add(result{work: work, served: u.get(ctx, "heavy", work)})
}

// loadPage reloads the page after an error, so that a quick rejection does not count as a short wait.
func (u *Users) loadPage(ctx context.Context) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, Patience)
	defer cancel()
	served := u.get(ctx, "light", pageWork)
	for !served && ctxtime.Sleep(ctx, reloadAfter) {
		served = u.get(ctx, "light", pageWork)
	}
	u.add(result{page: true, work: pageWork, served: served, wait: min(time.Since(began), Patience)})
}

// get sends one request, and reports whether it succeeded.
func (u *Users) get(ctx context.Context, user string, work time.Duration) bool {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, u.URL+"/view", http.NoBody)
	if err != nil {
		return false
	}
	req.Header.Set("Authorization", "Bearer "+user)
	req.Header.Set(workHeader, work.String())
	resp, err := u.Transport.RoundTrip(req)
	if err != nil {
		return false
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, resp.Body)
	return err == nil && resp.StatusCode == http.StatusOK
}
