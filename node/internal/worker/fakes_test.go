package worker_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/events"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/pace"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/internal/worker/webhook"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// listener follows a job as a stream does, and optionally confirms the final event.
type listener struct {
	mu   sync.Mutex
	seen []events.Event
	done chan struct{}
}

func (r *fixture) listen(id job.ID, confirms bool) *listener {
	r.t.Helper()
	l := &listener{done: make(chan struct{})}
	live := r.hub.Subscribe(id)
	told := events.Follow(live, r.get(id), "")
	r.work.Go(func() {
		defer close(l.done)
		defer live.Close()
		for {
			e, err := told.Next(r.t.Context())
			if err != nil {
				return
			}
			l.mu.Lock()
			l.seen = append(l.seen, e)
			l.mu.Unlock()
			switch {
			case e.Terminal() && confirms:
				live.Confirm()
			case e.Terminal(): // the client neither confirms nor disconnects
				<-r.attempts.Done()
			}
		}
	})
	return l
}

// names returns the names of the events received.
func (l *listener) names() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var names []string
	for _, e := range l.seen {
		names = append(names, e.Name)
	}
	return names
}

// last is the data of the last event.
func (l *listener) last() any {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.seen[len(l.seen)-1].Data
}

func (r *fixture) names(l *listener, want ...string) {
	r.t.Helper()
	if got := l.names(); !slices.Equal(got, want) {
		r.t.Errorf("events %v, want %v", got, want)
	}
}

// sent is a request that reached the target.
type sent struct {
	dispatch.Call
	ID      string
	Attempt string
	At      time.Time
}

// header returns the value of a header that the node added.
func (s sent) header(name string) string {
	for _, h := range s.Extra {
		if h.Name == name {
			return h.Value
		}
	}
	return ""
}

// target is a scripted target. It is the Sender of the worker.
type target struct {
	// script produces the response to a request. If it is nil, the response is a 200 after 100 ms.
	script func(ctx context.Context, s sent) dispatch.Outcome

	mu    sync.Mutex // guards the fields below; attempts run concurrently
	calls []sent
}

// Do implements worker.Sender, and fills in the outcome fields that dispatch.Dispatcher would.
func (tg *target) Do(ctx context.Context, c dispatch.Call) (dispatch.Outcome, pace.Signal) {
	s := sent{Call: c, At: time.Now()}
	s.ID, s.Attempt = s.header("X-Aqueduct-Job-Id"), s.header("X-Aqueduct-Attempt")
	tg.mu.Lock()
	tg.calls = append(tg.calls, s)
	tg.mu.Unlock()
	var o dispatch.Outcome
	if tg.script == nil {
		o = pause(ctx, 100*time.Millisecond, answer(200))
	} else {
		o = tg.script(ctx, s)
	}
	o.StartedAt, o.Took = s.At, time.Since(s.At)
	failed := o.Retryable()
	sig := pace.ReadSignal(o.Status, failed, o.Header, time.Now())
	o.NoRetry = o.NoRetry || sig.NoRetry && failed
	return o, sig
}

// all returns the requests of all jobs.
func (tg *target) all() []sent {
	tg.mu.Lock()
	defer tg.mu.Unlock()
	return slices.Clone(tg.calls)
}

// of returns the requests of one job.
func (tg *target) of(id job.ID) []sent {
	return slices.DeleteFunc(tg.all(), func(s sent) bool { return s.ID != id.String() })
}

// answer returns the outcome of an attempt that got a response.
func answer(status int, headers ...string) dispatch.Outcome {
	o := dispatch.Outcome{Status: status, Header: http.Header{"Content-Type": {"text/plain"}}, Body: fmt.Append(nil, "says ", status)}
	for i := 0; i < len(headers); i += 2 {
		o.Header.Set(headers[i], headers[i+1])
	}
	return o
}

// broken returns the outcome of an attempt that got no response.
func broken(class job.ErrorClass, cause egress.Cause) dispatch.Outcome {
	return dispatch.Outcome{
		Class: class, MaybeExecuted: true, Err: &egress.Error{Cause: cause, Sent: true, Err: errors.New(string(class))},
	}
}

// pause simulates a slow attempt that is cancelled when ctx ends.
func pause(ctx context.Context, d time.Duration, o dispatch.Outcome) dispatch.Outcome {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return o
	case <-ctx.Done():
		return broken(job.Internal, egress.Canceled)
	}
}

// answers returns a script with one outcome per attempt. The last outcome repeats.
func answers(list ...dispatch.Outcome) func(context.Context, sent) dispatch.Outcome {
	return func(ctx context.Context, s sent) dispatch.Outcome {
		var n int
		_, _ = fmt.Sscan(s.Attempt, &n)
		return pause(ctx, 100*time.Millisecond, list[min(n, len(list))-1])
	}
}

// receiver is a scripted receiver of webhooks.
type receiver struct {
	// script responds to a job's n-th delivery, counted from 1. If it is nil, the response is a 200.
	script func(n int, body string) int

	mu     sync.Mutex          // guards what follows
	bodies map[string][]string // by delivery id
}

// Send implements webhook.Sender.
func (rc *receiver) Send(ctx context.Context, c webhook.Call) webhook.Reply {
	if pause(ctx, 50*time.Millisecond, answer(200)).Class != "" {
		return webhook.Reply{Class: job.Internal}
	}
	var id string
	for _, h := range c.Headers {
		if h.Name == "X-Aqueduct-Delivery-Id" {
			id = h.Value
		}
	}
	rc.mu.Lock()
	defer rc.mu.Unlock()
	if rc.bodies == nil {
		rc.bodies = map[string][]string{}
	}
	rc.bodies[id] = append(rc.bodies[id], string(c.Body))
	status := 200
	if rc.script != nil {
		status = rc.script(len(rc.bodies[id]), string(c.Body))
	}
	return webhook.Reply{Status: status}
}

// got returns the bodies received for a job.
func (rc *receiver) got(id job.ID) []string {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return slices.Clone(rc.bodies[webhook.DeliveryID(id)])
}

// deliveryIDs returns the IDs of all deliveries received.
func (rc *receiver) deliveryIDs() []string {
	rc.mu.Lock()
	defer rc.mu.Unlock()
	return slices.Sorted(maps.Keys(rc.bodies))
}

type listeners = worker.Listeners
