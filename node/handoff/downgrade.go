package handoff

import (
	"errors"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/oldnodes"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/store"
)

// errUnknownField is a peer's 400 for a batch with a field that its build does not know.
var errUnknownField = errors.New("the peer runs an older build")

// downgrade returns the jobs without the fields that v0.1.0 rejects and that no client asked for. That peer
// then runs a job as one of its own: throttled attempts count against max_retries, and the result has no headers.
//
// A job without a webhook, or with webhook_max_retries or webhook_headers, is left as it is. The peer rejects it and it stays on disk.
func downgrade(work []store.Handed) []store.Handed {
	older := make([]store.Handed, len(work))
	for i, h := range work {
		j := *h.Job
		j.Trace = nil
		j.Request.StreamResponse = false // the result is still stored
		j.Request.Priority = job.PriorityNormal
		j.Request.DefaultRetries = false
		j.Request.KeyHashed = false // the peer takes the hash for the key
		j.Request.Cost = 0          // that release has no cost budget, so it would ignore the value
		j.Request.ExecuteAfter = 0  // State.DueAt still holds the job back, as it does a retry
		h.State.RedrivenAs = job.ID{}
		j.DirectOnly, h.State.Committed = j.Tentative(h.State), false
		h.Job = &j
		h.State.ThrottledAt, h.State.Uncharged = 0, 0
		if h.State.Result != nil {
			result := *h.State.Result
			result.Headers = ""
			h.State.Result = &result
		}
		older[i] = h
	}
	return older
}

func needsCurrentPeer(h store.Handed) bool { return oldnodes.CannotKeep(h.Job) }
