package webhook

import (
	"context"
	"slices"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// Tracer records the spans of deliveries. It is called only for jobs that have a trace context.
type Tracer interface {
	// StartDelivery starts the span of an attempt. It returns the headers to add, and a function that ends the span.
	StartDelivery(s job.Snapshot) (headers []job.Header, end func(status int, class job.ErrorClass))
}

// send makes one attempt, within a span if the job is traced.
func (d *Deliverer) send(ctx context.Context, c Call, s job.Snapshot) Reply {
	if s.Job.Trace == nil || d.Tracer == nil {
		return d.Sender.Send(ctx, c)
	}
	extra, end := d.Tracer.StartDelivery(s)
	c.Extra = slices.Concat(c.Extra, extra)
	reply := d.Sender.Send(ctx, c)
	end(reply.Status, reply.Class)
	return reply
}
