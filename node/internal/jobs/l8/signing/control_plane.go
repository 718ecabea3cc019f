package signing

import (
	"context"
	"net/http"
	"net/url"
	"time"

	"github.com/aquifer-fleet/aquifer/node/internal/transport/outbound"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Poster returns a function that signs a JSON body, posts it through t and returns the response status.
func (s *Signer) Poster(t outbound.Transport) func(ctx context.Context, url string, body []byte) (int, error) {
	return func(ctx context.Context, url string, body []byte) (status int, err error) {
		signErr := s.Deliver(ctx, Delivery{Origin: job.TargetOf(url), Body: body}, func(headers []job.Header, body []byte) int {
			status, err = t.PostJSON(ctx, url, httpHeader(headers), body)
			return status
		})
		if signErr != nil {
			return 0, signErr
		}
		return status, err
	}
}

// renewInterval is the least time between two handshakes with a registry that keeps rejecting pings.
const renewInterval = 30 * time.Second

// Pings signs and sends the pings to a registry. It implements registry.Sealer and http.RoundTripper, for one ping at a time.
type Pings struct {
	Signer *Signer

	rejected  bool      // the last response was a 401
	nextRenew time.Time // zero until a rejection has caused a handshake
}

// Introduce performs the handshake if it is due. It repeats the handshake after a 401, because a registry that has lost its state
// no longer has the node's key. If that fails, the earlier trust stays.
func (p *Pings) Introduce(ctx context.Context, to *url.URL) {
	s, origin := p.Signer, job.TargetOf(to.String())
	if !p.rejected || time.Now().Before(p.nextRenew) {
		s.receiver(ctx, origin)
		return
	}
	p.nextRenew = time.Now().Add(renewInterval)
	s.receivers.Update(ctx, origin, func(r *receiver) *receiver { return s.probe(ctx, origin, *s.reload(origin, r)) })
}

// Seal signs a ping. It makes no request.
func (p *Pings) Seal(to *url.URL, body []byte) (http.Header, []byte, error) {
	origin := job.TargetOf(to.String())
	r := p.Signer.reload(origin, p.Signer.receivers.Load(origin))
	headers, body, err := p.Signer.sign(Delivery{Origin: origin, Body: body}, r.trust)
	return httpHeader(headers), body, err
}

// RoundTrip sends a ping. If the registry rejects the ping after a failed handshake, the next ping repeats the handshake.
func (p *Pings) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := p.Signer.cfg.Transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	if p.rejected = resp.StatusCode == http.StatusUnauthorized; !p.rejected {
		p.nextRenew = time.Time{}
	}
	origin := job.TargetOf(req.URL.String())
	if r := p.Signer.receivers.Load(origin); r != nil {
		p.Signer.retryHandshake(origin, r, resp.StatusCode)
	}
	return resp, nil
}

func httpHeader(headers []job.Header) http.Header {
	h := make(http.Header, len(headers))
	for _, x := range headers {
		h.Set(x.Name, x.Value)
	}
	return h
}
