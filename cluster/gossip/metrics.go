package gossip

import (
	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
)

type metrics struct {
	dropped     *prometheus.CounterVec
	changes     *prometheus.CounterVec
	unreadable  prometheus.Gauge
	healthScore prometheus.Gauge
}

func newMetrics(r prometheus.Registerer) metrics {
	auto := promauto.With(r)
	return metrics{
		dropped: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_gossip_dropped_total",
			Help: "Dropped gossip packets, streams and messages, by reason.",
		}, []string{"reason"}),
		changes: auto.NewCounterVec(prometheus.CounterOpts{
			Name: "aquifer_gossip_changes_total",
			Help: "Member joins and departures that this node observed.",
		}, []string{"change"}),
		unreadable: auto.NewGauge(prometheus.GaugeOpts{
			Name: "aquifer_gossip_unreadable_members",
			Help: "Gossiping nodes that are ignored because their metadata is unreadable.",
		}),
		healthScore: auto.NewGauge(prometheus.GaugeOpts{
			Name: "aquifer_gossip_strain",
			Help: "This node's gossip health score, from 0 (healthy) to 3. A higher score slows its probes to avoid false suspicions. If it " +
				"stays above 0, check the node's CPU and network.",
		}),
	}
}
