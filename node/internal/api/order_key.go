package api

import (
	"net/http"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/fault"
	"github.com/aquifer-fleet/aquifer/node/internal/worker/progress"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func orderKeyHeader(h http.Header) string {
	return protocolHeader(h, aqueductPrefix+"Order-Key", aquiferPrefix+"Order-Key")
}

// checkOrderRoute rejects an order key at a route whose request may bypass the queue.
func checkOrderRoute(r *http.Request, q *job.Request) error {
	if q.Ordered() && r.URL.Path != "/jobs" {
		return fault.New(fault.Invalid,
			"order_key is not available at %s, whose request may bypass the queue or leave the region; use POST /jobs", r.URL.Path)
	}
	return nil
}

// splitOrdered returns the jobs with an order key, and the others.
func (s selection) splitOrdered() (ordered, others []job.ID) {
	for _, j := range s.jobs {
		if j.summary.OrderKey != "" {
			ordered = append(ordered, j.id)
		} else {
			others = append(others, j.id)
		}
	}
	return ordered, others
}

func (j selected) parked() bool {
	return j.summary.Progress.Phase == progress.Waiting && j.summary.Progress.WaitReason == waitreason.Order.String()
}

// orderOf describes the wait of a parked job.
func (h *handler) orderOf(j *job.Job) *waiting {
	w := &waiting{For: waitreason.Order.String(), Since: j.CreatedAt}
	if h.Live == nil {
		return w
	}
	if id := h.Live(j).WaitsFor; !id.IsZero() && id != j.ID {
		w.WaitsFor = id.String()
	}
	return w
}
