package erasure

import (
	"context"
	"testing"

	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/exchange"
)

// kindRecorder keeps the kind of the latest request.
type kindRecorder struct {
	exchange.None
	kind liveness.Kind
}

func (r *kindRecorder) Post(ctx context.Context, _, _ string, body []byte) ([]byte, error) {
	r.kind = liveness.KindOf(ctx)
	return body, nil
}

func TestPassMayOutlastTheTimeoutOfOrdinaryRequests(t *testing.T) {
	for erases, want := range map[bool]liveness.Kind{false: liveness.Once, true: liveness.Patient} {
		var peer kindRecorder
		if _, err := (&round{Erases: erases}).send(t.Context(), &peer, "member"); err != nil || peer.kind != want {
			t.Errorf("erases=%v: got the kind %v and the error %v, want %v", erases, peer.kind, err, want)
		}
	}
}
