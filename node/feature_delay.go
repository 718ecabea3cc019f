package node

import (
	"sync/atomic"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/node/store"
)

// addDelays enables delayed jobs if the store supports them. See docs/guides/jobs.md.
func (n *Node) addDelays(p *parts) error {
	if delayer, ok := p.store.(store.Delayer); ok {
		p.delayer, p.delayed = delayer, new(atomic.Int64)
	}
	promauto.With(n.deps.Registry).NewGaugeFunc(prometheus.GaugeOpts{
		Name: "aquifer_delayed_jobs",
		Help: "Jobs that wait for their execute_after or their order_key. They are not part of the backlog.",
	}, func() float64 { return float64(p.delayedUserJobs()) })
	return nil
}

func (p *parts) delayedJobs() int {
	if p.delayed == nil {
		return 0
	}
	return int(p.delayed.Load())
}
