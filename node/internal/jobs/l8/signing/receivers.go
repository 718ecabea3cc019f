package signing

import (
	"context"
	"errors"
	"io/fs"
	"net/http"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/network/egress"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
)

const (
	// probeInterval is how long the result of a handshake is kept if it is not in a trust file.
	probeInterval = 5 * time.Minute
	// unreachableInterval replaces probeInterval if the probe never reached the receiver, because such a probe costs it nothing.
	unreachableInterval = time.Second
	// fileCheckInterval is how often the node looks for a new trust file of a receiver without L8. A trusted receiver's file is
	// checked before every delivery.
	fileCheckInterval = time.Second
)

// The results of a handshake.
const (
	resultTrusted     = "trusted"
	resultUnsupported = "unsupported"
	resultFailed      = "failed"
)

// receiver is what the node has learned about one origin. A receiver in the cache is immutable.
type receiver struct {
	trust *trust // nil: deliveries get no L8 signature
	// file is the version of the origin's trust file at checkedAt. stored is true if trust comes from that file.
	file      fileVersion
	stored    bool
	checkedAt time.Time
	// nextProbe is when the handshake may be repeated. It is zero if the trust is stored.
	nextProbe time.Time
	// failed is true if the last handshake did not show whether the receiver supports L8.
	failed bool
}

// receiver returns the state of an origin, after a handshake if one is due. Concurrent callers share one handshake.
func (s *Signer) receiver(ctx context.Context, origin string) *receiver {
	if r := s.receivers.Load(origin); s.current(origin, r) {
		return r
	}
	if deadline, ok := ctx.Deadline(); ok { // leave time for the delivery itself
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	r := s.receivers.Update(ctx, origin, func(r *receiver) *receiver {
		if s.current(origin, r) {
			return r
		}
		if r = s.reload(origin, r); r.stored || time.Now().Before(r.nextProbe) {
			return r
		}
		return s.probe(ctx, origin, *r)
	})
	if r == nil {
		return s.reload(origin, nil)
	}
	return r
}

// current reports whether r is still valid.
func (s *Signer) current(origin string, r *receiver) bool {
	switch {
	case r == nil:
		return false
	case r.stored:
		return s.cfg.Identity.trust.version(origin) == r.file
	default:
		now := time.Now()
		return now.Before(r.nextProbe) && now.Sub(r.checkedAt) < fileCheckInterval
	}
}

// reload returns a copy of old that reflects the origin's trust file. old may be nil.
func (s *Signer) reload(origin string, old *receiver) *receiver {
	r := receiver{file: s.cfg.Identity.trust.version(origin)}
	switch {
	case old != nil && old.file == r.file:
		r = *old
	case r.file != fileVersion{}:
		t, err := s.cfg.Identity.trust.read(origin)
		r.trust, r.stored = t, err == nil
		if err != nil && !errors.Is(err, errOtherOrigin) && !errors.Is(err, fs.ErrNotExist) {
			s.warn("ignoring an invalid L8 trust file", origin, err)
		}
	}
	r.checkedAt = time.Now()
	return &r
}

// probe performs the handshake and returns r with the result.
func (s *Signer) probe(ctx context.Context, origin string, r receiver) *receiver {
	t, err := s.handshake(ctx, origin)
	r.checkedAt = time.Now()
	r.nextProbe, r.failed = r.checkedAt.Add(probeInterval), false
	switch {
	case err == nil:
		s.handshakes.WithLabelValues(resultTrusted).Inc()
		s.cfg.Logger.Info("L8 handshake completed", "receiver", origin, "encrypted", t.encryptionKey != nil)
		return s.store(origin, r, t)
	case errors.Is(err, errUnsupported):
		s.handshakes.WithLabelValues(resultUnsupported).Inc()
		r.trust = nil
		return &r
	case errors.Is(err, errNoMetadata) && errors.As(err, new(*egress.BlockedError)):
		r.nextProbe = r.checkedAt // a user's blocked webhook must not leave another client's unsigned
	case errors.Is(err, errNoMetadata) && outbound.Unsent(err), errors.Is(ctx.Err(), context.Canceled):
		r.nextProbe = r.checkedAt.Add(unreachableInterval)
	case errors.Is(err, errNoMetadata):
		s.cfg.Logger.Debug("L8 probe failed", "receiver", origin, "error", err)
	default:
		s.warn("L8 handshake failed", origin, err)
	}
	s.handshakes.WithLabelValues(resultFailed).Inc()
	r.failed = true
	return &r
}

// store writes t to the origin's trust file. If that fails, the trust lasts until the next probe.
func (s *Signer) store(origin string, r receiver, t *trust) *receiver {
	r.trust = t
	switch err := s.cfg.Identity.trust.write(t); {
	case err == nil:
		r.file, r.stored, r.nextProbe = s.cfg.Identity.trust.version(origin), true, time.Time{}
	case !errors.Is(err, errOtherOrigin):
		s.warn("could not write an L8 trust file", origin, err)
	}
	return &r
}

// retryHandshake makes the handshake due again if a response shows that the receiver may need a signature, and reports whether it
// did. Without it, one failed probe during a receiver's restart would make the receiver reject five minutes of deliveries.
func (s *Signer) retryHandshake(origin string, r *receiver, status int) bool {
	if r.trust != nil || !r.failed || status != http.StatusUnauthorized && status != http.StatusForbidden {
		return false
	}
	if latest := s.receivers.Load(origin); latest != nil && latest.failed {
		s.receivers.Drop(origin, latest)
	}
	return true
}

// Forget deletes the trust file of an origin, so that the next delivery repeats the handshake.
func (s *Signer) Forget(origin string) {
	if err := s.cfg.Identity.trust.remove(origin); err != nil {
		s.warn("could not delete an L8 trust file", origin, err)
	}
	if r := s.receivers.Load(origin); r != nil && r.trust != nil {
		s.receivers.Drop(origin, r)
	}
}
