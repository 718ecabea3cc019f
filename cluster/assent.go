package cluster

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"syscall"

	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
)

// AssentPath is the route at which a node requests another node's Assent.
const AssentPath = "/internal/cluster/assent"

// Assent is a member's vote on whether a node that has lost the shared coordinator, such as Valkey, may keep serving with its
// last known membership.
type Assent string

const (
	// Assented means that the member has lost the coordinator too, and promises not to take over any tenant for a while.
	Assented Assent = "assented"
	// Objected means that the member still reaches the coordinator and may have taken over the asking node's tenants.
	Objected Assent = "objected"
	// Left means that the member is leaving the cluster and will not take over any tenant.
	Left Assent = "left"
	// Refused means that the connection was refused, so no process at the member's address can take over a tenant. Members never
	// send this value. It holds only for the moment, because a new process may start at that address.
	Refused Assent = "refused"
)

// AskAssent requests a member's vote. It returns Refused if the connection is refused, and an error if the vote is unknown.
func (f *Forwarder) AskAssent(ctx context.Context, m Member) (Assent, error) {
	ctx = liveness.WithKind(ctx, liveness.Probe) // a late vote still counts
	resp, err := f.request(ctx, m, http.MethodPost, AssentPath, Call{})
	if errors.Is(err, syscall.ECONNREFUSED) {
		return Refused, nil // the host is up, but the process is not
	}
	if err != nil {
		return "", err
	}
	defer resp.close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, maxDrainBytes))
	if err != nil {
		return "", err
	}
	switch a := Assent(text); {
	case resp.StatusCode != http.StatusOK:
		return "", fmt.Errorf("status %d", resp.StatusCode)
	case a != Assented && a != Objected && a != Left:
		return "", fmt.Errorf("invalid assent %.32q", text)
	default:
		return a, nil
	}
}

// NewAssents returns the handler for AssentPath, which responds with the vote that give returns. It must be wrapped by NewGate.
func NewAssents(give func() Assent) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, isPeer := HopOf(r)
		switch {
		case !isPeer:
			writeError(w, http.StatusForbidden, errorBody{Error: "only cluster peers may request an assent"})
		case r.Method != http.MethodPost:
			w.Header().Set("Allow", http.MethodPost)
			writeError(w, http.StatusMethodNotAllowed, errorBody{Error: "an assent request must use POST"})
		default:
			_, _ = io.WriteString(w, string(give())) // a write error means that the peer has disconnected
		}
	})
}
