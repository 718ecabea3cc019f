package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// startTarget serves the jobs at publicHost, and model calls at loopback.
func (r *backlogRun) startTarget() (stop func() error, err error) {
	public, err := listen(net.JoinHostPort(publicHost, "0"))
	if err != nil {
		return nil, fmt.Errorf("%w; make bench-backlog provides that address", err)
	}
	local, err := listen("127.0.0.1:0")
	if err != nil {
		return nil, errors.Join(err, public.Close())
	}
	r.target, r.models = "http://"+public.Addr().String(), "http://"+local.Addr().String()
	r.ledger = harness.NewLedger[backlogJob, event](0)
	handler := http.HandlerFunc(func(w http.ResponseWriter, q *http.Request) {
		if n, err := strconv.Atoi(strings.TrimPrefix(q.URL.Path, "/jobs/")); err == nil {
			r.ledger.Record(n, harness.Called, event{At: time.Now(), Job: q.Header.Get("X-Aqueduct-Job-Id")})
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, "{}")
	})
	stopPublic, stopLocal := serve(public, handler), serve(local, handler)
	return func() error { return errors.Join(stopPublic(), stopLocal()) }, nil
}

func (r *backlogRun) called() int { return r.ledger.Count(harness.Called) }

// awaitDueJobs waits until the target has got each accepted job that is not delayed, or gets no more.
func (r *backlogRun) awaitDueJobs(ctx context.Context) error {
	for n, called, progressAt := 0, 0, time.Now(); n < r.ledger.Len(); {
		switch h := r.ledger.History(n); {
		case h.Job.id == "" || h.Job.delayed || len(h.Calls) > 0:
			n++
		case r.called() > called:
			called, progressAt = r.called(), time.Now()
		case time.Since(progressAt) > 2*patience || pause(ctx, 20*time.Millisecond) != nil:
			return fmt.Errorf("the target gets no more jobs after %d, and lacks %+v", called, h.Job)
		}
	}
	return nil
}

// checkJobs requires that each accepted job has run once and in order, or still waits on exactly one node.
func (r *backlogRun) checkJobs(ctx context.Context) error {
	var faults backlogFaults
	err := await(ctx, startTimeout, func(ctx context.Context) error { // a job may move between the lists of two nodes
		if err := pause(ctx, 2*time.Second); err != nil { // for late repeats
			return err
		}
		holders := make(map[string]int)
		for _, m := range r.running() {
			ids, err := m.jobIDs(ctx)
			if err != nil {
				return err
			}
			for id := range ids {
				holders[id]++
			}
		}
		if faults = r.countFaults(holders); faults.lost+faults.heldTwice > 0 {
			return fmt.Errorf("jobs: %+v", faults)
		}
		return nil
	})
	if err == nil {
		r.report(faults == backlogFaults{}, "%d jobs ran: %+v", r.called(), faults)
	}
	return err
}

type backlogFaults struct{ lost, heldTwice, early, repeated, reordered int }

// countFaults judges the ledger, given the number of nodes that hold each job. An attempt just before a crash may repeat.
func (r *backlogRun) countFaults(holders map[string]int) (f backlogFaults) {
	latest := make(map[[2]string]time.Time) // by user and order key
	for n := range r.ledger.Len() {
		h := r.ledger.History(n)
		switch j, calls := h.Job, h.Calls; {
		case j.id == "":
		case j.delayed && len(calls) > 0:
			f.early++
		case j.delayed && holders[j.id] == 1:
		case j.delayed && holders[j.id] > 1:
			f.heldTwice++
		case len(calls) == 0 || calls[0].Job != j.id:
			f.lost++
		case len(calls) > 2, len(calls) == 2 && r.lostAt.Sub(calls[0].At).Abs() > slack:
			f.repeated++
		case j.orderKey != "" || j.inFileOrder:
			sequence := [2]string{j.user, j.orderKey}
			if calls[0].At.Before(latest[sequence]) {
				f.reordered++
			}
			latest[sequence] = calls[len(calls)-1].At
		}
	}
	return f
}
