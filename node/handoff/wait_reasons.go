package handoff

import (
	"encoding/base64"

	"github.com/aquifer-fleet/aquifer/node/internal/limits/waitreason"
	"github.com/aquifer-fleet/aquifer/node/store"
)

const (
	// waitReasonsHeader has the wait reasons of a batch in base64, one byte each. An earlier release ignores the header, whereas it
	// would reject a new field. The reasons are only shown, so they need no signature.
	waitReasonsHeader = "X-Aqueduct-Wait-Reasons"
	// maxWaitReasons keeps the header below the 8 KB that proxies commonly allow. Further reasons are lost.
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

func encodeWaitReasons(work []store.Handed) string {
	var raw []byte
	for _, r := range waitReasonsOf(work) {
		raw = append(raw, byte(*r))
	}
	return base64.StdEncoding.EncodeToString(raw)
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
