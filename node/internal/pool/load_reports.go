package pool

import (
	"context"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
	"github.com/aquifer-fleet/aquifer/node/internal/limits/adaptive"
	"github.com/aquifer-fleet/aquifer/node/internal/queue/placement"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// This file reads an inference server's load for its adaptive limit. Package adaptive has the policy.

// mayBeProvider reports whether neither the member's model list nor its URL shows a server of one's own.
func (m *member) mayBeProvider() bool {
	return !m.server.identified && !strings.HasPrefix(m.address, "http://")
}

// requestLoadReports has the member asked for its load, with the credentials of the lease's call. The caller does not hold the lock.
func (l *lease) requestLoadReports() {
	call := newSampleCall(l.calledPath(), l.clientHeaders)
	l.registry.mu.Lock()
	defer l.registry.mu.Unlock()
	l.member.server.loadCall = call
	l.registry.wakeChecks()
}

// dueLoadReports returns the function that reads a member's load, or nil if none is due. The caller holds r.mu.
func (r *Registry) dueLoadReports(id string, m *member, now time.Time) func(context.Context) {
	call := m.server.loadCall
	if m.server.loadCall = nil; call == nil || !m.slots.auto.StartReports(now) {
		return nil
	}
	c := newCheck(id, m, call)
	return func(ctx context.Context) {
		r.reportLoad(ctx, c, func(load modelapi.Load) (next time.Duration) {
			r.update(id, func(p *pool, now time.Time) {
				if p.find(m.id) == m {
					next, *c = m.slots.auto.Report(load, now), *newCheck(id, m, call)
				}
			})
			return next
		})
	}
}

// ReportLoad implements placement.Pools. As for a member, an HTTPS URL is a provider unless its model list shows a server.
func (r *Registry) ReportLoad(ctx context.Context, url string, headers []job.Header, report placement.LoadReport) {
	c := &check{address: url, call: newSampleCall("", headers)}
	if !strings.HasPrefix(url, "http://") && !askServer(ctx, r, c, listsServer) {
		report(modelapi.Load{})
		return
	}
	r.reportLoad(ctx, c, report)
}

// listsServer reports whether a model list is that of an inference server. get is as for modelapi.ReadLoad.
func listsServer(get func(path string) []byte) bool {
	list, _, _ := modelapi.ParseList(get("/v1/models"))
	return modelapi.FromServer(list)
}

func (r *Registry) reportLoad(ctx context.Context, c *check, report placement.LoadReport) {
	for wait := adaptive.ReportInterval; wait > 0; {
		var load modelapi.Load
		if ctxtime.Sleep(ctx, wait) {
			load = askServer(ctx, r, c, modelapi.ReadLoad)
		}
		wait = report(load) // an empty load ends the reports
	}
}
