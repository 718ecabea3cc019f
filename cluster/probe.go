package cluster

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"sync"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/ctxtime"
	"github.com/aquifer-fleet/aquifer/internal/network/liveness"
)

// probeInterval is how often pruned and missing members are probed. Until a probe settles a member's state, this node may choose
// another owner than a node that still sees the member, and the first request to a dead member pays for detecting it.
const probeInterval = time.Second

// Run probes the readiness of pruned and missing members until ctx is canceled. A Forwarder also works without Run. It then skips
// a pruned member for the whole PruneTTL, and detects a dead missing member only when it forwards a request.
//
// Run also prunes a member that responds to nothing for about 2 s. If OwnersConfig.Sealed is set, it checks that the other members
// accept this node's signature. If the node has an https address, Run checks the certificates.
func (f *Forwarder) Run(ctx context.Context) error {
	var watch sync.WaitGroup
	defer watch.Wait()
	if f.Owners.auth.enabled || f.usesTLS() {
		watch.Go(func() { f.watchAuthStatus(ctx) })
	}
	watch.Go(func() { f.watchSilence(ctx) })
	ctxtime.Every(ctx, probeInterval, f.probe)
	return nil
}

func (f *Forwarder) probe(ctx context.Context) {
	skipped, absent := f.Owners.suspects()
	var probes sync.WaitGroup
	for _, m := range skipped {
		probes.Go(func() {
			switch err := f.ready(ctx, m); {
			case err == nil:
				f.Owners.Heard(m.ID)
				f.Logger.InfoContext(ctx, "member recovered", "member", m.ID)
			case errors.Is(err, ErrConnClosed), errors.Is(err, errProxy): // a client's request could not fail over from these
				f.Owners.pruned.extend(m.ID)
			}
		})
	}
	for _, m := range absent {
		probes.Go(func() {
			if err := f.confirm(ctx, m); errors.Is(err, errUnsent) && ctx.Err() == nil {
				f.prune(ctx, m, "", err)
			}
		})
	}
	probes.Wait()
}

// resetsUntilDead is how many probes in a row must be reset before a member counts as dead. One is not enough: connections to a
// live member are reset too when a partition heals.
const resetsUntilDead = 3

// confirm probes a member that may be dead, and returns nil if the member itself responds.
//
// The error is errUnsent if the member is dead or silent: the connection is refused or reset repeatedly, or a proxy responds in its
// place. It is errNoResponse after a timeout, because a slow member may still accept jobs and must keep its tenants.
func (f *Forwarder) confirm(ctx context.Context, m Member) error {
	err := f.ready(ctx, m)
	for resets := 1; resets < resetsUntilDead && errors.Is(err, ErrConnClosed); resets++ {
		err = f.ready(ctx, m)
	}
	switch {
	case err == nil:
		f.Owners.Heard(m.ID)
		return nil
	case errors.Is(err, errNotReady), errors.Is(err, errSignatureRejected):
		return nil
	case errors.Is(err, liveness.ErrSilent):
		return fmt.Errorf("%w: %w", errUnsent, liveness.ErrSilent) // only the probe was sent
	case errors.Is(err, errUnsent), errors.Is(err, errNoSocket), errors.Is(err, errNoResponse) && !errors.Is(err, ErrConnClosed):
		return err
	default:
		return fmt.Errorf("%w: %v", errUnsent, err) //nolint:errorlint // only the probe was sent
	}
}

// errNotReady means that a member responded but does not accept work now.
var errNotReady = errors.New("the member is not ready")

// errProxy means that something else has responded in a member's place, such as a proxy in front of a dead node.
var errProxy = errors.New("unexpected readiness status")

// ready sends a signed GET /ready to a member. It returns nil if the member accepts work.
func (f *Forwarder) ready(ctx context.Context, m Member) error {
	resp, err := f.request(liveness.WithKind(ctx, liveness.Repeatable), m, http.MethodGet, "/ready", Call{})
	if err != nil {
		return err
	}
	resp.discard()
	switch {
	case resp.StatusCode == http.StatusOK:
		return nil
	case resp.StatusCode == http.StatusServiceUnavailable && resp.Header.Get("Retry-After") != "":
		return errNotReady
	default:
		return fmt.Errorf("%w %d", errProxy, resp.StatusCode)
	}
}
