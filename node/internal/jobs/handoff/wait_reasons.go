package handoff

import (
	"encoding/base64"

	"github.com/aquifer-fleet/aquifer/internal/wire/waitreason"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// waitReasonsHeader has the wait reasons of a batch in base64, one byte each. v0.10.0 sends it in place of the fields.
	waitReasonsHeader = "X-Aqueduct-Wait-Reasons"
	// maxWaitReasons is the most that the header has.
	maxWaitReasons = 5 * MaxJobs
)

// waitReasonsOf returns the reasons of a batch's jobs and attempts, in the header's order.
func waitReasonsOf(work []store.Handed) (reasons []*waitreason.Reason) {
	for i := range work {
		s := &work[i].State
		reasons = append(reasons, &s.WaitReason)
		for j := range s.Attempts {
			reasons = append(reasons, &s.Attempts[j].WaitReason)
		}
	}
	return reasons[:min(len(reasons), maxWaitReasons)]
}

// restoreWaitReasons ignores a header that is missing or does not fit the batch.
func restoreWaitReasons(work []store.Handed, header string) {
	raw, err := base64.StdEncoding.DecodeString(header)
	reasons := waitReasonsOf(work)
	if err != nil || len(raw) != len(reasons) {
		return
	}
	for i, r := range reasons {
		*r = waitreason.Reason(raw[i])
	}
}
