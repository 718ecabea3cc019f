package agentrpc

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/delivery"
	"github.com/aquifer-fleet/aquifer/node/internal/worker/progress"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	// briefOutage is how long a target must be down before a wait returns. It outlasts a restart of the target.
	briefOutage = 10 * time.Second
	// outageCheckInterval spaces the reads of a job for which an agent waits.
	outageCheckInterval = 4 * time.Second
)

// describeOutage returns why a job waits for a target that is down, and since when. A job that has failed an attempt, and has long
// retries, counts too. describeOutage returns "" for any other job.
func describeOutage(j *client.Job) (text string, since time.Time) {
	const format = "The target has been down since %s. The job stays queued. Last error: %s"
	var cause string
	if w, n := j.Waiting, len(j.Attempts); w != nil && w.DownSince != 0 {
		since, cause = time.UnixMilli(w.DownSince), cmp.Or(w.LastError, "no server")
	} else if n > 0 && !j.Status.Ended() && j.Attempts[n-1].Error == job.ConnectTimeout { // its next attempt is nearly always open
		since, cause = time.UnixMilli(j.Attempts[n-1].StartedAt), string(job.ConnectTimeout)
	} else {
		return describeRetries(j)
	}
	return fmt.Sprintf(format, since.UTC().Format(time.RFC3339), cause), since
}

func describeRetries(j *client.Job) (text string, since time.Time) {
	const format = "The job's attempts have failed since %s. It stays queued, and is retried. Last error: %s"
	long := j.RetriesFromTarget && (j.MaxRetries < 0 || j.MaxRetries > job.DefaultMaxRetries)
	long = long || j.MaxRetries == delivery.JobRetries // an agent may wait for a job from POST /jobs
	if !long || j.Status.Ended() || len(j.Attempts) == 0 {
		return "", since
	}
	onlyLimited := !slices.ContainsFunc(j.Attempts, func(a client.Attempt) bool { return a.ResponseStatus != http.StatusTooManyRequests })
	if onlyLimited && j.Progress.Phase == progress.Running { // the wait for a rate limit is over
		return "", since
	}
	first, last := j.Attempts[0], j.Attempts[len(j.Attempts)-1]
	since = time.UnixMilli(first.StartedAt + first.DurationMS)
	cause := cmp.Or(string(last.Error), fmt.Sprint("upstream returned ", last.ResponseStatus))
	return fmt.Sprintf(format, since.UTC().Format(time.RFC3339), cause), since
}

// Waiter is Wait or WaitUnlessDown.
type Waiter func(ctx context.Context, c *client.Client, id string, maxBytes int, progress func(data any)) (Outcome, error)

// WaitUnlessDown is Wait, but returns the outcome of the unfinished job once its target has been down for some time.
func WaitUnlessDown(ctx context.Context, c *client.Client, id string, maxBytes int, progress func(data any)) (Outcome, error) {
	waiting, cancel := context.WithCancel(ctx)
	held := make(chan Outcome, 1)
	go func() {
		defer close(held)
		for pause := briefOutage; ctxtime.Sleep(waiting, pause); pause = outageCheckInterval {
			j, err := c.Peek(waiting, id)
			if text, since := describeOutage(&j); err == nil && text != "" && time.Since(since) >= briefOutage {
				held <- OutcomeOf(j)
				cancel()
				return
			}
		}
	}()
	outcome, err := Wait(waiting, c, id, maxBytes, progress)
	cancel()
	if queued, ok := <-held; ok && err != nil {
		outcome, err = queued, nil // the goroutine has cancelled the wait
	}
	return outcome, err
}
