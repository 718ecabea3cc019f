package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/backoff"
	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// load submits jobs at a steady rate, whether or not the nodes respond. It retries each job with the same key until it is
// acknowledged.
type load struct {
	rate     float64 // jobs/s
	users    int
	noBusy   bool    // the target rejects no job
	resubmit bool    // clients repeat each acknowledged key
	mix      *jobMix // nil sends plain jobs only
	target   string  // base URLs
	receiver string
	balancer *balancer
	http     *http.Client
	ledger   *ledger

	allDemand *atomic.Bool // every request demands a copy; may be nil
}

// The client's timeout and retry delays.
const (
	callTimeout   = 15 * time.Second // the entry node gives up on a hung owner after 10 s
	minRetryDelay = 100 * time.Millisecond
	maxRetryDelay = 2 * time.Second // caps both the doubling delay and the node's Retry-After
)

// busyOneIn is the share of jobs whose first attempt the target rejects as busy: one in seven. Over time this affects every tenant.
const busyOneIn = 7

// run submits new jobs until enough is closed. It keeps retrying unacknowledged jobs until ctx ends.
func (l *load) run(ctx context.Context, enough <-chan struct{}) {
	var clients sync.WaitGroup
	defer clients.Wait()
	begin := time.Now()
	for seq := 0; ; seq++ {
		due := begin.Add(time.Duration(float64(seq) / l.rate * float64(time.Second)))
		select {
		case <-ctx.Done():
			return
		case <-enough:
			return
		case <-time.After(time.Until(due)):
		}
		key := fmt.Sprintf("job-%06d", seq)
		if !l.noBusy && seq%busyOneIn == 0 {
			key += busySuffix
		}
		key += l.mix.suffix()
		user := "user-" + strconv.Itoa(seq%l.users)
		l.ledger.send(key, user, due, time.Now())
		clients.Go(func() {
			l.submitUntilAcked(ctx, key, user)
			if has(key, cancelSuffix) {
				l.cancel(ctx, key)
			}
			if l.resubmit || has(key, repeatSuffix) {
				l.repeat(ctx, enough, key, user)
			}
		})
	}
}

// repeat submits an acknowledged job again, often enough to meet each phase of a node's restart.
func (l *load) repeat(ctx context.Context, enough <-chan struct{}, key, user string) {
	for _, wait := range []time.Duration{200 * time.Millisecond, time.Second, 2 * time.Second, 4 * time.Second} {
		select {
		case <-enough:
			return
		case <-time.After(wait):
			l.submitUntilAcked(ctx, key, user)
		}
	}
}

// submitUntilAcked sends a job until it is acknowledged or ctx ends.
func (l *load) submitUntilAcked(ctx context.Context, key, user string) {
	fields := map[string]any{
		"user_id": user, "idempotent_key": key, "method": http.MethodPost, "body": bodyOf(key),
		"url": l.target + "/?key=" + key, "webhook_url": l.receiver + "/?key=" + key, "max_retries": 10,
	}
	if delay := delayOf(key); delay > 0 {
		fields["delay_ms"] = delay.Milliseconds()
	}
	if orderKey, _, ok := strings.Cut(key, orderSeparator); ok {
		fields["order_key"] = orderKey
	}
	body, err := json.Marshal(fields)
	if err != nil {
		l.ledger.fail(err.Error())
		return
	}
	for wait := minRetryDelay; ctx.Err() == nil; wait = backoff.Next(wait, minRetryDelay, maxRetryDelay) {
		asked, done := l.call(ctx, l.balancer.pick(), key, body)
		if done {
			return
		}
		ctxtime.Sleep(ctx, min(max(wait, asked), maxRetryDelay))
	}
}

// call sends a job once. If the job is not acknowledged, it returns the node's Retry-After.
func (l *load) call(ctx context.Context, at backend, key string, body []byte) (asked time.Duration, done bool) {
	req := harness.Request{Method: http.MethodPost, URL: at.url + "/jobs", Header: http.Header{"Content-Type": {"application/json"}}, Body: body}
	if has(key, demandSuffix) || l.allDemand != nil && l.allDemand.Load() {
		req.Header.Set(durabilityHeader, durabilityReplicated)
	}
	resp, err := req.Send(ctx, l.http, callTimeout)
	if resp.Status == 0 {
		l.ledger.fail(failureReason(err))
		return 0, false
	}
	var answer struct {
		Job   string `json:"job_id"`
		Error string `json:"error"`
	}
	if err == nil {
		err = json.Unmarshal(resp.Body, &answer)
	}
	if resp.Status == http.StatusServiceUnavailable && resp.Header.Get("Retry-After") != "" {
		l.ledger.note(key, func(e *submission) { e.Deferred++ })
	}
	switch {
	case resp.Status/100 != 2:
		l.ledger.fail(fmt.Sprintf("%d %s", resp.Status, answer.Error))
	case err != nil || answer.Job == "":
		l.ledger.fail("broken answer")
	default:
		l.ledger.record(key, harness.Accepted, event{
			At: time.Now(), Node: endpoint(resp.Header.Get("X-Aquifer-Cluster-Owner")), Job: answer.Job,
			Replicated: resp.Header.Get(durabilityHeader) == durabilityReplicated,
		})
		return 0, true
	}
	s, _ := strconv.Atoi(resp.Header.Get("Retry-After")) // 0 if the header is absent
	return time.Duration(s) * time.Second, false
}

func failureReason(err error) string {
	if errors.Is(err, context.DeadlineExceeded) {
		return "no answer in time"
	}
	return "connection"
}
