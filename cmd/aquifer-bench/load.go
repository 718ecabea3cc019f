package main

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/testkit/harness"
)

// load submits jobs over a number of connections, one request at a time on each.
type load struct {
	template   requestTemplate
	otherHosts []string // get the jobs in turn with the template's host
	ledger     *ledger
	clk        clock
	arrivals   arrivals
	conns      int
	// retryDelay is the wait before an unacknowledged request is sent again with the same key. If it is 0, the job counts as rejected
	// instead.
	retryDelay time.Duration
}

// run submits the jobs that arrivals yields. It returns when every job has been acknowledged or rejected, or when ctx ends. A
// rejection does not stop the run. The result is the reason for one rejection, or nil if there was none.
func (l *load) run(ctx context.Context) (rejection error) {
	var group errgroup.Group
	for range l.conns {
		group.Go(func() error { return l.work(ctx) })
	}
	return group.Wait()
}

func (l *load) work(ctx context.Context) (rejection error) {
	conns := []conn{{addr: l.template.host}}
	for _, host := range l.otherHosts {
		conns = append(conns, conn{addr: host})
	}
	defer func() {
		for i := range conns {
			conns[i].close()
		}
	}()
	var request, json []byte
	for {
		seq, start, ok := l.arrivals.next(ctx)
		if !ok {
			return rejection
		}
		l.ledger.Update(seq, func(sent *int64) { *sent = start })
		request, json = l.template.append(request[:0], json, seq)
		if err := l.submit(ctx, &conns[seq%len(conns)], seq, request); err != nil {
			l.ledger.refused.Add(1)
			l.arrivals.rejected()
			if rejection == nil {
				rejection = err
			}
		}
	}
}

// submit sends a job and retries until it is acknowledged. If retryDelay is 0, it sends the job only once.
func (l *load) submit(ctx context.Context, c *conn, seq int, request []byte) error {
	for {
		got, err := c.exchange(ctx, request)
		switch {
		case err != nil:
			err = fmt.Errorf("job %d: %w", seq, err)
		case got.status() == http.StatusCreated, got.status() == http.StatusOK:
			l.ledger.Record(seq, harness.Accepted, event{at: l.clk.now(), job: idTail(field(got.body, "job_id"))})
			return nil
		default:
			err = fmt.Errorf("job %d: status %d %.200s", seq, got.status(), got.body)
		}
		if l.retryDelay == 0 || ctx.Err() != nil {
			return err
		}
		l.ledger.retried.Add(1)
		if !ctxtime.Sleep(ctx, l.retryDelay) {
			return err
		}
	}
}
