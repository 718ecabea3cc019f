package node

import (
	"context"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/node/api"
	"github.com/aquifer-fleet/aquifer/node/intake"
	"github.com/aquifer-fleet/aquifer/node/internal/httpapi/console"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// The history of the totals spans an hour, and takes less than 150 KB.
const (
	sampleInterval = 5 * time.Second
	maxSamples     = int(time.Hour/sampleInterval) + 1
)

// addConsole registers the web console, and GET /stats and its history, which feed the console's charts.
func (n *Node) addConsole(p *parts, in *intake.Intake) {
	startedAt := time.Now().UnixMilli()
	history := &statsHistory{read: func() api.Stats {
		jobs, finished := p.jobs.Stats(), p.metrics.Totals()
		return api.Stats{
			StartedAt: startedAt, Accepted: in.Accepted(), Released: p.jobs.Released(),
			Completed: finished.Completed, Cancelled: finished.Cancelled, Failed: finished.Failed, FailedAttempts: finished.FailedAttempts,
			Backlog: jobs.Backlog, Delayed: p.delayedUserJobs(), InFlight: jobs.InFlight, PendingWebhooks: p.webhooks.Stats().Backlog,
		}
	}, draining: n.draining.Load}
	p.register(feature{
		name: "console", routes: []mux.Route{console.Route(), console.RootRoute()}, run: history.run,
		configure: func(c *api.Config) { c.Stats, c.StatsHistory = history.read, history.all },
	})
}

// statsHistory samples the node's totals. It only reads counters, so it adds nothing to the path of a job.
type statsHistory struct {
	read     func() api.Stats
	draining func() bool

	mu      sync.Mutex  // guards samples
	samples []api.Stats // oldest first
}

// run takes samples until ctx ends.
func (h *statsHistory) run(ctx context.Context) error {
	ticker := time.NewTicker(sampleInterval)
	defer ticker.Stop()
	for {
		h.sample()
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return nil
		}
	}
}

func (h *statsHistory) sample() {
	s := h.read()
	s.Time, s.Draining = time.Now().UnixMilli(), h.draining()
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(h.samples) == maxSamples {
		h.samples = h.samples[1:]
	}
	h.samples = append(h.samples, s)
}

func (h *statsHistory) all() []api.Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	return append([]api.Stats{}, h.samples...)
}
