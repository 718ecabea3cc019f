package webhook_test

import (
	"bytes"
	"testing"

	"github.com/aquifer-fleet/aquifer/node/internal/worker/webhook"
	"github.com/aquifer-fleet/aquifer/node/job"
)

func TestBodyInPiecesEqualsBodyAtOnce(t *testing.T) {
	for _, unit := range []string{"<r>\u2028é😀\"\n</r>x", "😀a", "\xff\x00ab1"} {
		for _, partial := range []bool{false, true} {
			payload := append(bytes.Repeat([]byte(unit), 50_000), "😀"...)
			if partial {
				payload = payload[:len(payload)-1]
			}
			result := &job.Result{Status: 200, Body: payload, Partial: partial}
			s := job.Snapshot{Job: &job.Job{}, State: job.State{Status: job.Completed, Result: result}}
			want, _ := webhook.Body(s, nil)
			result.Body = payload[:10]
			result.Truncated = true
			if got, err := webhook.Body(s, payload); err != nil || !bytes.Equal(got, want) {
				t.Errorf("%q, partial %t: got %d bytes and %v, want %d", unit, partial, len(got), err, len(want))
			}
		}
	}
}
