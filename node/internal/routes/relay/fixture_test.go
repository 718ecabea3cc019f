package relay_test

import (
	"bytes"
	"io"
	"log/slog"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/relay"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

const (
	window = sink.Window
	ttl    = time.Minute
)

// fixture is a relay in virtual time. The test plays the worker and the clients.
type fixture struct {
	*relay.Clients
	t        *testing.T
	registry *prometheus.Registry
	jobs     byte
}

// run calls test with a relay whose spool holds 8 windows, and 4 of one response. The job store has responses of up to one window.
func run(t *testing.T, test func(*fixture), edits ...func(*relay.Config)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		f := &fixture{t: t, registry: prometheus.NewRegistry()}
		c := relay.Config{Registerer: f.registry, Spool: relay.SpoolConfig{
			MaxBytes: 8 * window, MaxResponseBytes: 4 * window, TTL: ttl, StoredBytes: window,
			Dir: t.TempDir(), FreeBytes: func() (int64, error) { return 1 << 40, nil }, Logger: slog.New(slog.DiscardHandler),
		}}
		for _, edit := range edits {
			edit(&c)
		}
		f.Clients = relay.New(c)
		defer f.Close()
		test(f)
	})
}

// keyed returns a route's call with an idempotency key, whose response is kept.
func (f *fixture) keyed() *job.Job {
	f.jobs++
	return &job.Job{ID: job.ID{f.jobs}, Request: job.Request{Route: "llm", Relayed: true}}
}

// attached returns a route's call without an idempotency key.
func (f *fixture) attached() *job.Job {
	j := f.keyed()
	j.Request.Attached = true
	return j
}

func (f *fixture) join(j *job.Job) *relay.Waiter {
	w := f.NewWaiter(nil)
	w.Join(j.ID)
	f.t.Cleanup(w.Leave)
	return w
}

func (f *fixture) begin(j *job.Job) *sink.Attempt {
	f.t.Helper()
	a, reason := f.Begin(j)
	if a == nil {
		f.t.Fatalf("the attempt was refused: %s", reason)
	}
	a.Number = 1
	return a
}

func (f *fixture) expectRefused(j *job.Job, want string) {
	f.t.Helper()
	if a, reason := f.Begin(j); a != nil || reason != want {
		f.t.Fatalf("Begin returned %v, %q; want no sink and %q", a, reason, want)
	}
}

// stream begins an attempt whose response has no announced length, and waits until it is a stream.
func (f *fixture) stream(j *job.Job) *sink.Attempt {
	f.t.Helper()
	a := f.begin(j)
	if !a.Offer(&http.Response{StatusCode: http.StatusOK, ContentLength: -1}, -1) {
		f.t.Fatal("the sink did not take the response")
	}
	time.Sleep(time.Second)
	return a
}

// write passes body to a in the pieces that the dispatcher uses.
func (f *fixture) write(a *sink.Attempt, body []byte) {
	for len(body) > 0 {
		n := min(len(body), window/2)
		if err := a.Write(f.t.Context(), body[:n], time.Time{}); err != nil {
			f.t.Errorf("write: %v", err)
			return
		}
		body = body[n:]
	}
}

// complete streams a whole response and ends its attempt.
func (f *fixture) complete(j *job.Job, body []byte) {
	f.t.Helper()
	f.write(f.stream(j), body)
	f.End(j.ID, completed(body))
}

func (f *fixture) read(w *relay.Waiter) ([]byte, error) {
	f.t.Helper()
	resp := w.State().Response
	if resp == nil {
		f.t.Fatalf("the waiter has no response: %+v", w.State())
	}
	return io.ReadAll(resp.Reader(f.t.Context()))
}

func (f *fixture) expectBody(w *relay.Waiter, want []byte) {
	f.t.Helper()
	if got, err := f.read(w); err != nil || !bytes.Equal(got, want) {
		f.t.Fatalf("read %d bytes, %v; want the %d bytes of the body", len(got), err, len(want))
	}
}

func (f *fixture) expectState(w *relay.Waiter, want relay.State) {
	f.t.Helper()
	if got := w.State(); got != want {
		f.t.Fatalf("the state is %+v, want %+v", got, want)
	}
}

// expectMetric checks a gauge, or a counter with the given label value.
func (f *fixture) expectMetric(name, label string, want float64) {
	f.t.Helper()
	families, err := f.registry.Gather()
	if err != nil {
		f.t.Fatal(err)
	}
	var got float64
	for _, family := range families {
		for _, m := range family.GetMetric() {
			if family.GetName() == name && (label == "" || m.GetLabel()[0].GetValue() == label) {
				got += m.GetGauge().GetValue() + m.GetCounter().GetValue()
			}
		}
	}
	if got != want {
		f.t.Fatalf("%s{%s} is %v, want %v", name, label, got, want)
	}
}

func completed(body []byte) worker.Answer {
	return worker.Answer{Status: http.StatusOK, Body: body, Tried: true, Attempt: 1, Recorded: true, Completed: true}
}

func retried() worker.Answer {
	return worker.Answer{Status: http.StatusTooManyRequests, Tried: true, Attempt: 1, Recorded: true, RetryAt: time.Now()}
}

func brokenOff() worker.Answer {
	return worker.Answer{Class: job.Timeout, Tried: true, Attempt: 1, Recorded: true}
}

// pattern returns n bytes whose period is no divisor of a window, so that a misplaced block shows.
func pattern(n int) []byte {
	b := make([]byte, n)
	for i := range b {
		b[i] = byte(i % 251)
	}
	return b
}
