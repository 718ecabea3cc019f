package overload

import (
	"slices"
	"time"
)

// A result is a report or a page that has been served or given up.
type result struct {
	ended        time.Time
	page, served bool
	work, wait   time.Duration
}

func (u *Users) add(r result) {
	r.ended = time.Now()
	u.mu.Lock()
	defer u.mu.Unlock()
	u.results = append(u.results, r)
}

// Figures are what the users got in a period.
type Figures struct {
	// Useful is the share of the service's capacity whose results reached a user.
	Useful float64
	// PageWait is the 90th percentile of the light user's waits. A page that was given up counts as Patience.
	PageWait       time.Duration
	Pages, Reports Count
}

// Count says how many requests have ended, and how many of them were served.
type Count struct{ Served, Ended int }

// Figures covers the requests that have ended in the last period. Call it while Run runs, whose end fails the open requests.
func (u *Users) Figures(period time.Duration) Figures {
	u.mu.Lock()
	defer u.mu.Unlock()
	from := time.Now().Add(-period)
	var f Figures
	var waits []time.Duration
	for _, r := range u.results {
		if r.ended.Before(from) {
			continue
		}
		count := &f.Reports
		if r.page {
			count = &f.Pages
			waits = append(waits, r.wait)
		}
		count.Ended++
		if r.served {
			count.Served++
			f.Useful += r.work.Seconds() / (Workers * period.Seconds())
		}
	}
	f.Useful = min(f.Useful, 1) // the first results include work from before the period
	if len(waits) > 0 {
		slices.Sort(waits)
		f.PageWait = waits[len(waits)*9/10]
	}
	return f
}
