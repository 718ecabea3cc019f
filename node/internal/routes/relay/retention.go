package relay

import (
	"errors"
	"log/slog"
	"os"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/aquifer-fleet/aquifer/internal/disk/tempfile"
	"github.com/aquifer-fleet/aquifer/internal/ratelog"
	"github.com/aquifer-fleet/aquifer/node/internal/dispatch/sink"
	"github.com/aquifer-fleet/aquifer/node/internal/worker"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// SpoolConfig limits the responses that are kept for a second reader. The zero value keeps none beyond sink.Window.
type SpoolConfig struct {
	// MaxBytes limits all responses together, and MaxResponseBytes each one.
	MaxBytes, MaxResponseBytes int64
	// TTL is how long a response is kept after its end.
	TTL time.Duration
	// StoredBytes is the size up to which the job store has the whole response, so that no spool needs to keep it.
	StoredBytes int64
	// Dir is the argument of tempfile.Create, and FreeBytes returns the free space of its volume.
	Dir       string
	FreeBytes func() (int64, error)
	Logger    *slog.Logger
}

func (c *Clients) newDisk() *sink.Disk {
	cfg, auto := c.cfg.Spool, promauto.With(c.cfg.Registerer)
	auto.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "aquifer_spool_bytes", Help: "Size of the temporary file that holds responses for resuming.",
	}, func() float64 { return float64(c.disk.Bytes()) })
	dropped := auto.NewCounterVec(prometheus.CounterOpts{
		Name: "aquifer_spool_dropped_total", Help: "Responses that cannot be resumed, by reason: too_large, full, evicted, error.",
	}, []string{"reason"})
	evicted := dropped.WithLabelValues("evicted")
	var logLimit ratelog.Limiter
	return sink.NewDisk(sink.DiskConfig{
		MaxBytes: cfg.MaxBytes, MaxResponseBytes: cfg.MaxResponseBytes,
		Create: func() (*os.File, error) { return tempfile.Create(cfg.Dir) },
		MayGrow: func(size int64) bool { // leaves three quarters of the free space to the job store
			free, err := cfg.FreeBytes()
			return err != nil || 3*size < free
		},
		Evict: func() bool {
			found := c.dropOldest()
			if found {
				evicted.Inc()
			}
			return found
		},
		Failed: func(err error) {
			dropped.WithLabelValues(reasonOf(err)).Inc()
			if _, ok := logLimit.Allow(time.Minute); ok && cfg.MaxBytes > 0 {
				cfg.Logger.Warn("a response cannot be resumed; see AQUIFER_SPOOL_MAX_BYTES", "error", err)
			}
		},
	})
}

func reasonOf(err error) string {
	switch {
	case errors.Is(err, sink.ErrTooLarge):
		return "too_large"
	case errors.Is(err, sink.ErrFull):
		return "full"
	}
	return "error"
}

// flush moves a complete response to the disk if the job store has only a part of it, and reports whether it is there.
func (c *Clients) flush(a *attempt, answer worker.Answer) bool {
	if !answer.Truncated && int64(len(answer.Body)) <= c.cfg.Spool.StoredBytes {
		return false
	}
	size, ok := a.spool.Flush()
	return ok && size >= int64(len(answer.Body)) // the spool is empty if the response was not offered to it
}

// retain keeps the response of a call's last attempt for the TTL. The caller holds c.mu.
func (c *Clients) retain(e *call, a *attempt, answer worker.Answer) {
	if a.head == nil {
		a.head = &sink.Head{Attempt: answer.Attempt, Status: answer.Status, Header: answer.Header, Length: int64(len(answer.Body))}
	}
	e.retained, e.position = a, c.retained.PushBack(e)
	e.expiry = time.AfterFunc(c.cfg.Spool.TTL, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.drop(e)
	})
}

// drop ends the retention of a call's response. The caller holds c.mu.
func (c *Clients) drop(e *call) {
	if a := e.retained; a != nil {
		e.expiry.Stop()
		c.retained.Remove(e.position)
		e.retained = nil
		a.spool.Drop()
		c.prune(a.id, e)
	}
}

// Delete drops the retained response of a job, if there is one.
func (c *Clients) Delete(id job.ID) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if e := c.calls[id]; e != nil {
		c.drop(e)
	}
}

func (c *Clients) dropOldest() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	oldest := c.retained.Front()
	if oldest != nil {
		c.drop(oldest.Value.(*call))
	}
	return oldest != nil
}

// Close drops the responses that have ended. Call it when no attempt is in flight.
func (c *Clients) Close() {
	for c.dropOldest() {
	}
}
