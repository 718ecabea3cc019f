package batches

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/batchwire"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/routes"
	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const chatPath = "/v1/chat/completions"

// fakeNode responds to each submission in the same way, and records the jobs that are stored directly.
type fakeNode struct {
	*routes.Service // nil; the tests call only Do
	duplicate       bool
	err, storeErr   error
	stored          []store.Handed
}

func (n *fakeNode) Do(context.Context, *routing.Route, routes.Client, intake.Submission) (res routes.Result, _ error) {
	res.Duplicate = n.duplicate
	return res, n.err
}

func (n *fakeNode) Import(_ context.Context, jobs []store.Handed) (int, error) {
	if n.storeErr != nil {
		return 0, n.storeErr
	}
	n.stored = append(n.stored, jobs...)
	return len(jobs), nil
}

// driverOn returns the driver of a running batch whose only line is open.
func driverOn(n *fakeNode) *driver {
	s := New(Config{
		Routes: n, IDs: job.IDs{Rand: rand.Reader}, Logger: slog.New(slog.DiscardHandler),
		Records: Records{Importer: n, Delayer: struct{ store.Delayer }{}, Deleter: struct{ store.Deleter }{}},
	})
	d := newDriver(s, randomID(batchPrefix))
	d.object = &object{ID: d.id, Endpoint: chatPath, Lines: 1, Deadline: time.Now().Add(time.Hour).UnixMilli()}
	d.Open.extend(0, 1)
	return d
}

func TestLargeLinesAreSubmittedOneAtATime(t *testing.T) {
	d := driverOn(&fakeNode{})
	d.Open.extend(1, 4)
	input := strings.Repeat(inputLine("large", submitBytes), 2) + strings.Repeat(inputLine("small", 0), 2)
	d.input, d.missing = newLineReader(strings.NewReader(input), 2*submitBytes), d.Open.numbers()
	for _, want := range []int{3, 2, 0} {
		if err := d.submitMissing(t.Context()); err != nil || len(d.missing) != want {
			t.Fatalf("%d lines are left, and the error is %v; want %d", len(d.missing), err, want)
		}
	}
}

func TestOutcomeOfSubmittingALine(t *testing.T) {
	invalid := fault.New(fault.Invalid, "bad")
	for name, c := range map[string]struct {
		node               fakeNode
		cancelled, expired bool
		want               submitted
		reason             string // of the failed job that is stored
	}{
		"accepted":                     {want: lineStarted},
		"duplicate":                    {node: fakeNode{duplicate: true}, want: lineExists},
		"duplicate on a changed route": {node: fakeNode{duplicate: true, err: fault.New(fault.Mismatch, "differs")}, want: lineExists},
		"overloaded":                   {node: fakeNode{err: fault.New(fault.Overloaded, "busy")}, want: lineMissing},
		"invalid":                      {node: fakeNode{err: invalid}, want: lineRefused, reason: "invalid_request: bad"},
		"invalid on a full disk":       {node: fakeNode{err: invalid, storeErr: errors.New("full")}, want: lineMissing},
		"cancelled":                    {cancelled: true, want: lineRefused, reason: job.ReasonCancelled},
		"expired":                      {expired: true, want: lineRefused, reason: string(job.DeadlineExceeded)},
	} {
		d := driverOn(&c.node)
		if c.cancelled {
			d.CancellingAt = 1
		}
		if c.expired {
			d.Deadline = 1
		}
		got, err := d.submit(t.Context(), 0, batchwire.Line{})
		reason := ""
		for _, h := range c.node.stored {
			reason += h.State.Reason
		}
		if got != c.want || reason != c.reason || (err != nil) != (got == lineMissing) {
			t.Errorf("%s: outcome %d, reason %q, error %v; want %d, %q", name, got, reason, err, c.want, c.reason)
		}
	}
}
