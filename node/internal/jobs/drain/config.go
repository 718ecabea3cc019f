package drain

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// The values of AQUIFER_DRAIN_SINK.
const (
	SinkWebhook = "webhook"
	SinkValkey  = "valkey"
)

// Defaults and bounds of the settings.
const (
	DefaultTimer          = 45 * time.Second
	DefaultBatchMaxEvents = 1000
	// MaxBatchMaxEvents is the upper limit of BatchMaxEvents. A batch is held in memory and acknowledged in one store write.
	MaxBatchMaxEvents = 10_000
)

// Config configures a Drain. Ledger, Unfinished and the fields of the chosen sink are required.
type Config struct {
	Ledger Ledger
	// Unfinished returns the number of the node's unfinished jobs and pending deliveries, including those that wait for a retry.
	Unfinished func() int
	// Released is called when the node becomes Unassigned. It must not block or call the Drain, and may be nil.
	Released func()
	// Assigned is called when the node leaves Unassigned, under the same rules.
	Assigned func()
	// Quiet is how long the node must have no work before it counts as idle.
	Quiet time.Duration
	// Timer is how long the node must then stay idle before it is released (AQUIFER_DRAIN_TIMER_SECONDS). 0 means DefaultTimer.
	Timer time.Duration
	// BatchInterval is the time between periodic flushes to the sink (AQUIFER_DRAIN_BATCH_INTERVAL_SECONDS, if
	// AQUIFER_DRAIN_BATCH_ENABLED is set). 0 disables periodic flushes.
	BatchInterval time.Duration
	// BatchMaxEvents is the maximum number of entries in a batch (AQUIFER_DRAIN_BATCH_MAX_EVENTS). 0 means DefaultBatchMaxEvents.
	BatchMaxEvents int

	// Sink selects where the ledger is sent (AQUIFER_DRAIN_SINK). Empty means SinkWebhook.
	Sink string
	// WebhookURL is the URL to which SinkWebhook posts, using Send (AQUIFER_DRAIN_WEBHOOK_URL). Send is responsible for validating
	// it.
	WebhookURL string
	Send       Send
	// Keys is the store to which SinkValkey writes idempotency keys. Results copies the jobs' results there too. If Results is nil,
	// the results are lost when the node clears its jobs.
	Keys    Keys
	Results Results

	// Logger and Registerer receive the logs and the metrics. Either may be nil.
	Logger     *slog.Logger
	Registerer prometheus.Registerer
	// Jitter returns uniformly distributed numbers in [0, 1). If it is nil, math/rand/v2 is used.
	Jitter func() float64
}

func (c Config) withDefaults() Config {
	c.Timer = cmp.Or(c.Timer, DefaultTimer)
	c.BatchMaxEvents = cmp.Or(c.BatchMaxEvents, DefaultBatchMaxEvents)
	c.Sink = cmp.Or(c.Sink, SinkWebhook)
	c.Logger = cmp.Or(c.Logger, slog.New(slog.DiscardHandler))
	if c.Jitter == nil {
		c.Jitter = rand.Float64
	}
	return c
}

// validate returns all configuration errors, joined.
func (c Config) validate() error {
	var errs []error
	check := func(ok bool, format string, args ...any) {
		if !ok {
			errs = append(errs, fmt.Errorf(format, args...))
		}
	}
	check(c.Ledger != nil && c.Unfinished != nil, "drain: Ledger and Unfinished are required")
	check(c.Quiet >= 0, "drain: Quiet must not be negative, got %v", c.Quiet)
	check(c.Timer >= time.Second, "AQUIFER_DRAIN_TIMER_SECONDS must be at least 1, got %v", c.Timer)
	check(c.BatchInterval == 0 || c.BatchInterval >= time.Second,
		"AQUIFER_DRAIN_BATCH_INTERVAL_SECONDS must be at least 1, got %v", c.BatchInterval)
	check(c.BatchMaxEvents > 0 && c.BatchMaxEvents <= MaxBatchMaxEvents,
		"AQUIFER_DRAIN_BATCH_MAX_EVENTS must be from 1 to %d, got %d", MaxBatchMaxEvents, c.BatchMaxEvents)
	switch c.Sink {
	case SinkWebhook:
		check(c.WebhookURL != "", "AQUIFER_DRAIN_WEBHOOK_URL must be set while AQUIFER_DRAIN_ENABLED is true")
		check(c.Send != nil, "drain: Send is required")
	case SinkValkey:
		check(c.Keys != nil, "AQUIFER_DRAIN_SINK is valkey: AQUIFER_VALKEY_URL must be set")
	default:
		check(false, "AQUIFER_DRAIN_SINK must be %s or %s, got %q", SinkWebhook, SinkValkey, c.Sink)
	}
	return errors.Join(errs...)
}

func (c Config) newSink() sink {
	if c.Sink == SinkValkey {
		return valkeySink{keys: c.Keys, results: c.Results}
	}
	return webhookSink{url: c.WebhookURL, send: c.Send}
}
