package inbound

import "github.com/prometheus/client_golang/prometheus"

// Register registers the meter's metrics with r.
func (m *Meter) Register(r prometheus.Registerer) {
	gauge := func(name, help string, read func(View) float64) prometheus.Collector {
		return prometheus.NewGaugeFunc(prometheus.GaugeOpts{Name: name, Help: help},
			func() float64 { return read(m.View()) })
	}
	r.MustRegister(
		gauge("aquifer_inbound_rps", "Submission rate advertised to all clients together, in jobs per second.",
			func(v View) float64 { return v.AdvertisedRPS }),
		gauge("aquifer_inbound_callers", "Users active in the last few seconds, who share the advertised rate.",
			func(v View) float64 { return float64(v.ActiveCallers) }),
		prometheus.NewCounterFunc(prometheus.CounterOpts{
			Name: "aquifer_inbound_cuts_total", Help: "Times that the rate was cut because the store or the queue fell behind.",
		}, func() float64 { return float64(m.View().Cuts) }),
	)
}
