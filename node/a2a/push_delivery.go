package a2a

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	sdk "github.com/a2aproject/a2a-go/v2/a2a"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/node/egress"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/agentrpc"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/auth"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
)

const (
	// The time between two reads of a job grows from minPollInterval to maxPollInterval.
	minPollInterval = 50 * time.Millisecond
	maxPollInterval = 5 * time.Second

	pushTimeout  = 30 * time.Second
	pushAttempts = 6
	// firstPushBackoff doubles after each failed attempt.
	firstPushBackoff = time.Second
)

// watch waits until a job has finished and notifies the receivers that are configured at that time.
//
// watch polls the job. A stream would count as the delivery of the result, and the node would skip the job's durable webhook
// in favor of a notification that a restart can lose.
func (n *notifier) watch(jobID string) {
	for interval := minPollInterval; ctxtime.Sleep(n.stopping, interval); interval = min(interval*5/4, maxPollInterval) {
		j, err := agentrpc.Get(n.stopping, n.host.Client, jobID, agentrpc.MaxEventBytes)
		finished := err == nil && j.Status.Ended()
		configs, done := n.release(jobID, finished || fault.Is(err, fault.NotFound))
		if !done {
			continue
		}
		if finished {
			var deliveries sync.WaitGroup
			for _, c := range configs {
				deliveries.Go(func() { n.deliver(c, agentrpc.OutcomeOf(j)) })
			}
			deliveries.Wait()
		}
		return
	}
}

// release removes and returns the configurations of a job that has ended or has no configuration left. done is false if the
// job must still be watched.
func (n *notifier) release(jobID string, ended bool) (configs []pushConfig, done bool) {
	n.mu.Lock()
	defer n.mu.Unlock()
	configs = n.configs[jobID]
	if !ended && len(configs) > 0 {
		return nil, false
	}
	delete(n.configs, jobID)
	return configs, true
}

// deliver posts the finished task to one receiver, with retries.
func (n *notifier) deliver(c pushConfig, outcome agentrpc.Outcome) {
	ref, _ := parseTaskID(c.TaskID) // addPushConfig has set a valid ID
	for attempt := 1; ; attempt++ {
		retry, err := n.post(c, newTask(ref, outcome))
		if err == nil {
			return
		}
		wait := backoff.Delay(attempt-1, firstPushBackoff, backoff.NoLimit)
		if !retry || attempt == pushAttempts || !ctxtime.Sleep(n.stopping, wait) {
			n.host.Logger.Warn("push notification failed", "job_id", outcome.JobID, "attempts", attempt, "error", err)
			return
		}
	}
}

// post sends one notification. retry reports whether another attempt may succeed.
func (n *notifier) post(c pushConfig, task *sdk.Task) (retry bool, err error) {
	body, err := json.Marshal(sdk.StreamResponse{Event: task})
	if err != nil {
		return false, err
	}
	ctx, cancel := context.WithTimeout(auth.WithUser(n.stopping, c.user), pushTimeout)
	defer cancel()
	request, err := http.NewRequestWithContext(ctx, http.MethodPost, c.URL, bytes.NewReader(body))
	if err != nil {
		return false, err
	}
	request.Header.Set("Content-Type", "application/json")
	if c.Token != "" {
		request.Header.Set("A2A-Notification-Token", c.Token)
		request.Header.Set("X-A2A-Notification-Token", c.Token) // the name in the SDK for Python
	}
	if c.Auth != nil && c.Auth.Credentials != "" {
		request.Header.Set("Authorization", c.Auth.Scheme+" "+c.Auth.Credentials)
	}
	response, err := n.host.Outbound.RoundTrip(request)
	if err != nil {
		var blocked *egress.BlockedError
		return !errors.As(err, &blocked), err
	}
	_, _ = io.Copy(io.Discard, io.LimitReader(response.Body, outbound.MaxReceiverBytes)) // only to reuse the connection
	_ = response.Body.Close()
	status := response.StatusCode
	if status/100 == 2 {
		return false, nil
	}
	retry = status >= http.StatusInternalServerError || status == http.StatusRequestTimeout || status == http.StatusTooManyRequests
	return retry, fmt.Errorf("the receiver responded with status %d", status)
}
