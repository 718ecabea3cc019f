package client

import (
	"context"
	"errors"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

const (
	longWait = 20 * time.Second
	// shortWait is the timeout of a request that other jobs must soon join or follow.
	shortWait = 100 * time.Millisecond
	// maxSearch is how long a node may need to find that the nodes of some jobs do not respond.
	maxSearch = 20 * time.Second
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
	q := request{
		method: http.MethodPost, path: "/jobs/wait", waits: timeout > 0, header: http.Header{"Idempotency-Key": nil},
		body: map[string]any{"job_ids": ids, "timeout_ms": (timeout + time.Millisecond - 1).Milliseconds()},
	}
	bounded, cancel := context.WithTimeout(ctx, timeout+maxSearch)
	defer cancel()
	got, err := fetch[waitResponse](bounded, c, q)
	if e, ok := errors.AsType[*Error](err); ok && e.Status == http.StatusMethodNotAllowed { // v0.12.0 is polled
		got.TooLarge = ids
		page.pause = min(timeout, 500*time.Millisecond)
	} else if err != nil {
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
		page.errs[id] = &Error{http.StatusNotFound, fault.New(fault.NotFound, "job not found: %s", id), q.String()}
	}
	for id, why := range got.Unavailable {
		page.errs[id] = &Error{http.StatusServiceUnavailable, fault.New(fault.Unavailable, "%s", why), q.String()}
	}
	c.readSingly(ctx, got.TooLarge, &page)
	// Each request repeats the unfinished IDs. While few jobs finish, a short pause lets them share a request.
	page.pause += 40 * time.Microsecond * time.Duration(max(len(ids)-10*len(page.jobs), 0))
	return page
}

func (c *Client) readSingly(ctx context.Context, ids []string, page *waitPage) {
	for room := maxLargeBytes; len(ids) > 0 && room > 0 && !page.failed; ids = ids[1:] {
		switch j, err := c.Get(ctx, ids[0]); {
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
