package signing

import (
	"context"
	"net/http"
	"net/url"

	"github.com/aquifer-fleet/aquifer/node/internal/peers/outbound"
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

// Pings signs and sends the pings to a registry. It implements registry.Sealer and http.RoundTripper.
type Pings struct{ Signer *Signer }

// Introduce performs the handshake if it is due.
func (p Pings) Introduce(ctx context.Context, to *url.URL) {
	p.Signer.receiver(ctx, job.TargetOf(to.String()))
}

// Seal signs a ping. It makes no request.
func (p Pings) Seal(to *url.URL, body []byte) (http.Header, []byte, error) {
	origin := job.TargetOf(to.String())
	r := p.Signer.reload(origin, p.Signer.receivers.Load(origin))
	headers, body, err := p.Signer.sign(Delivery{Origin: origin, Body: body}, r.trust)
	return httpHeader(headers), body, err
}

// RoundTrip sends a ping. If the registry rejects the ping after a failed handshake, the next ping repeats the handshake.
func (p Pings) RoundTrip(req *http.Request) (*http.Response, error) {
	resp, err := p.Signer.cfg.Transport.RoundTrip(req)
	origin := job.TargetOf(req.URL.String())
	if r := p.Signer.receivers.Load(origin); err == nil && r != nil {
		p.Signer.retryHandshake(origin, r, resp.StatusCode)
	}
	return resp, err
}

func httpHeader(headers []job.Header) http.Header {
	h := make(http.Header, len(headers))
	for _, x := range headers {
		h.Set(x.Name, x.Value)
	}
	return h
}
