package client

import (
	"context"
	"fmt"
	"net/http"

	"github.com/aquifer-fleet/aquifer/node/l8"
)

// L8Metadata returns the node's L8 metadata, which contains the public key that verifies its deliveries.
func (c *Client) L8Metadata(ctx context.Context) (l8.Metadata, error) {
	q := request{method: http.MethodGet, path: l8.MetadataPath}
	m, err := fetch[l8.Metadata](ctx, c, q)
	if err == nil && m.PublicKey == "" {
		err = fmt.Errorf("%s: %w", q, ErrForeign)
	}
	return m, err
}

// L8Challenge asks the node to prove that it has the private key of its L8 metadata. The caller must verify the signature in the
// response. An invalid challenge gets an error of kind fault.Invalid.
func (c *Client) L8Challenge(ctx context.Context, challenge l8.Challenge) (l8.ChallengeResponse, error) {
	q := request{method: http.MethodPost, path: l8.ChallengePath, body: challenge}
	r, err := fetch[l8.ChallengeResponse](ctx, c, q)
	if err == nil && r.ReceiverSignature == "" {
		err = fmt.Errorf("%s: %w", q, ErrForeign)
	}
	return r, err
}
