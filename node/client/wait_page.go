package client

import (
	"context"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

const (
	longWait = 20 * time.Second
	// shortWait is the timeout of a request that other jobs must soon join or follow.
	shortWait = 100 * time.Millisecond
	// After maxLargeBytes of the results that are read singly, the others wait for the next page.
	maxLargeBytes = 8 << 20
)

// waitResponse is the response to POST /jobs/wait.
type waitResponse struct {
	Jobs        []Job             `json:"jobs"`
	TooLarge    []string          `json:"too_large"`
	NotFound    []string          `json:"not_found"`
	Unavailable map[string]string `json:"unavailable"`
}

func (r *waitResponse) valid() bool { return r.NotFound != nil }

// waitPage is what one request to POST /jobs/wait has found, with the reads that complete it.
type waitPage struct {
	jobs   map[string]Job
	errs   map[string]error // those that are transient do not end a wait
	failed bool             // a request has failed
	pause  time.Duration    // until the next request
}

// readPage waits for some of the jobs. A failure of the request is the error of each.
func (c *Client) readPage(ctx context.Context, ids []string, timeout time.Duration) waitPage {
	page := waitPage{jobs: make(map[string]Job), errs: make(map[string]error)}
	if limit := time.Duration(c.waits.longest.Load()); limit > 0 {
		timeout = min(timeout, limit)
	}
	q := request{
		method: http.MethodPost, path: "/jobs/wait", waits: timeout > 0, watched: true,
		header: http.Header{"Idempotency-Key": nil},
		body:   map[string]any{"job_ids": ids, "timeout_ms": (timeout + time.Millisecond - 1).Milliseconds()},
	}
	began := time.Now()
	got, err := fetch[waitResponse](ctx, c, q)
	if err != nil {
		if lasted := time.Since(began); ctx.Err() == nil && lasted > time.Second && lasted <= timeout {
			c.waits.longest.Store(int64(lasted / 2)) // a gateway may have ended it
		}
		for _, id := range ids {
			page.errs[id] = err
		}
		page.failed = true
		return page
	}
	for _, j := range got.Jobs {
		page.jobs[j.JobID] = j
	}
	for _, id := range got.NotFound {
		page.errs[id] = notFound(id)
	}
	for id, why := range got.Unavailable {
		page.errs[id] = &Error{http.StatusServiceUnavailable, fault.New(fault.Unavailable, "%s", why), q.String()}
	}
	c.readSingly(ctx, got.TooLarge, &page)
	// Each request repeats the unfinished IDs. While few jobs finish, a short pause lets them share a request.
	page.pause = 40 * time.Microsecond * time.Duration(max(len(ids)-10*len(page.jobs), 0))
	return page
}

func notFound(id string) error {
	return &Error{http.StatusNotFound, fault.New(fault.NotFound, "job not found: %.64s", id), "POST /jobs/wait"}
}

func (c *Client) readSingly(ctx context.Context, ids []string, page *waitPage) {
	for room := maxLargeBytes; len(ids) > 0 && room > 0 && !page.failed; ids = ids[1:] {
		switch j, err := fetch[Job](ctx, c, request{method: http.MethodGet, path: pathOf(ids[0]), watched: true}); {
		case err != nil:
			page.errs[ids[0]] = err
			page.failed = isTransient(err)
		case j.Status.Ended():
			page.jobs[ids[0]] = j
			room -= j.size()
		}
	}
}

// size estimates the memory of a finished job.
func (j *Job) size() int {
	const withoutBody = 2 << 10
	if j.Result == nil {
		return withoutBody
	}
	return withoutBody + len(j.Result.Body) + len(j.Result.DecodedBody)
}

// outage paces the retries of a request, and ends them after a time without progress. Unlike a reconnector, it does not
// sleep.
type outage struct {
	since    time.Time
	failures int
}

// delay returns the time until the next try, or false if the outage has lasted for patience.
func (o *outage) delay(patience time.Duration) (time.Duration, bool) {
	if o.failures == 0 {
		o.since = time.Now()
	}
	o.failures++
	return resumeDelay(o.failures - 1), time.Since(o.since) < patience
}
