//go:build crashpoints || lint

package main

import (
	"context"
	"fmt"
	"iter"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/crashpoint"
	"github.com/aquifer-fleet/aquifer/node/client"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// redriveKind is a redrive of one finished job, during which the process is killed.
type redriveKind struct {
	name    string
	point   crashpoint.Point
	redrive func(ctx context.Context, c *client.Client, id string) error
}

func redriveKinds() []redriveKind {
	return []redriveKind{
		{"job", crashpoint.Redriven, func(ctx context.Context, c *client.Client, id string) error {
			_, err := c.Redrive(ctx, id)
			return err
		}},
		{"jobs by filter", crashpoint.Redriven, func(ctx context.Context, c *client.Client, _ string) error {
			return firstErrorOf(c.RedriveMatching(ctx, client.Query{Status: job.Completed}, client.HeaderChanges{}))
		}},
		{"webhook", crashpoint.Requeued, func(ctx context.Context, c *client.Client, id string) error {
			return c.RedriveWebhook(ctx, id)
		}},
		{"webhooks by filter", crashpoint.Requeued, func(ctx context.Context, c *client.Client, _ string) error {
			return firstErrorOf(c.RedriveWebhooks(ctx, client.Query{Webhook: job.WebhookDelivered}, nil))
		}},
	}
}

func firstErrorOf[T any](results iter.Seq2[T, error]) error {
	for _, err := range results {
		if err != nil {
			return err
		}
	}
	return nil
}

// TestKillEachRedrive kills the process right after the write of each kind of redrive, on both stores.
func TestKillEachRedrive(t *testing.T) {
	for _, m := range append(modes(), mode{name: "sqlite", setting: sqliteBackend}) {
		for _, k := range redriveKinds() {
			t.Run(fmt.Sprintf("%s/%s", m.name, k.name), func(t *testing.T) { crashInRedrive(t, m, k) })
		}
	}
}

func crashInRedrive(t *testing.T, m mode, k redriveKind) {
	w := newWorld(t)
	l := startCrashingNode(t, w, m, gap{point: k.point}, 1)
	c := l.client()
	o := newTestJob(w, "ada", "payment", "/fast", "/fast")
	submitAll(t, c, []*testJob{o})
	original := o.settle(t, c, patience).JobID
	if err := k.redrive(t.Context(), c, original); err == nil {
		t.Fatal("the redrive has not reached the crash point")
	}
	l.died()
	l.begin()
	wantJobs, wantDeliveries := 1, 2
	if k.point == crashpoint.Redriven {
		wantJobs, wantDeliveries = 2, 1
		marked := o.settle(t, c, patience).RedrivenAs
		if err := k.redrive(t.Context(), c, original); err != nil { // the operator has got no response
			t.Fatal(err)
		}
		submitAll(t, c, []*testJob{o})
		if o.id != marked {
			t.Errorf("job %s has the key, and the original was redriven as %q", o.id, marked)
		}
	}
	o.settle(t, c, patience)
	nothingLeft(t, c)
	l.stop()
	calls, deliveries := w.of(o.id)
	if ids := w.ids(); len(ids) != wantJobs || len(calls) != 1 || len(deliveries) != wantDeliveries {
		t.Errorf("the jobs %v have run, the last with %d calls and %d deliveries", ids, len(calls), len(deliveries))
	}
}
