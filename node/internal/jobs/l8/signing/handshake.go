package signing

import (
	"context"
	"crypto/ed25519"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"time"
	"uuid"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/internal/wire/l8crypto"
	"github.com/aquifer-fleet/aquifer/node/internal/jobs/l8/discovery"
	"github.com/aquifer-fleet/aquifer/node/job"
	"github.com/aquifer-fleet/aquifer/node/l8"
)

var (
	// errUnsupported means that the receiver responded with something other than L8 metadata.
	errUnsupported = errors.New("the receiver does not support L8")
	// errNoMetadata means that the probe got no response, or a response that signals a temporary failure.
	errNoMetadata = errors.New("could not fetch the metadata")
)

// handshake fetches a receiver's metadata and has the receiver prove that it holds the advertised key.
func (s *Signer) handshake(ctx context.Context, origin string) (*trust, error) {
	raw, err := discovery.Get(ctx, s.cfg.Transport, origin+l8.MetadataPath)
	if status, ok := errors.AsType[discovery.StatusError](err); ok && !temporary(int(status)) {
		return nil, errUnsupported
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", errNoMetadata, err)
	}
	t, endpoint, err := parseMetadata(origin, raw)
	if err != nil {
		return nil, err
	}
	if job.TargetOf(endpoint.String()) != origin && !s.cfg.AllowsHost(endpoint.Hostname()) {
		return nil, fmt.Errorf("the host of challenge_endpoint must be in AQUIFER_ALLOWED_WEBHOOK_DOMAINS, got %.100q", endpoint.Hostname())
	}
	if err := s.challenge(ctx, endpoint.String(), t.key); err != nil {
		return nil, fmt.Errorf("challenge: %w", err)
	}
	t.ValidatedAt = time.Now().Unix()
	return t, nil
}

func temporary(status int) bool {
	return status == http.StatusRequestTimeout || status == http.StatusTooManyRequests ||
		status >= 500 && status != http.StatusNotImplemented
}

// parseMetadata returns the trust that a successful challenge would establish, and the URL for that challenge.
func parseMetadata(origin string, raw []byte) (*trust, *url.URL, error) {
	var m l8.Metadata
	if json.Unmarshal(raw, &m) != nil || m.PublicKey == "" || m.ChallengeEndpoint == "" {
		return nil, nil, errUnsupported // many servers respond with 200 to any path
	}
	endpoint, err := url.Parse(origin + "/")
	if err == nil {
		endpoint, err = endpoint.Parse(m.ChallengeEndpoint)
	}
	if err != nil || endpoint.Scheme != "http" && endpoint.Scheme != "https" || endpoint.Hostname() == "" || endpoint.User != nil {
		return nil, nil, fmt.Errorf("challenge_endpoint must be a path, or an http or https URL without credentials, got %.100q",
			display.Value(m.ChallengeEndpoint))
	}
	// The receiver chooses these strings, so their size is bounded before they are kept.
	const maxCapabilities, maxName = 32, 64
	if len(m.Capabilities) > maxCapabilities || len(m.ProtocolVersion) > maxName ||
		slices.ContainsFunc(m.Capabilities, func(c string) bool { return len(c) > maxName }) {
		return nil, nil, fmt.Errorf("the metadata must have at most %d capabilities, and no name of more than %d bytes", maxCapabilities, maxName)
	}
	t := &trust{Domain: origin, PublicKey: m.PublicKey, ProtocolVersion: m.ProtocolVersion, Capabilities: m.Capabilities}
	if _, err := l8crypto.DecodeExchangeKey("encryption_public_key", m.EncryptionPublicKey); err == nil {
		t.EncryptionPublicKey = m.EncryptionPublicKey // the protocol treats an invalid key as absent
	}
	if err := t.decodeKeys(); err != nil {
		return nil, nil, err
	}
	return t, endpoint, nil
}

// challenge sends a challenge and verifies the response with the advertised key, whatever key the response names.
func (s *Signer) challenge(ctx context.Context, endpoint string, advertised ed25519.PublicKey) error {
	key := s.cfg.Identity.Key
	c := l8.Challenge{
		ChallengeID: uuid.NewV4().String(), Nonce: hex.EncodeToString(randomBytes(16)), Timestamp: time.Now().Unix(),
		SenderPublicKey: l8crypto.Encode(publicKey(key)),
	}
	message := l8crypto.ChallengeMessage(c.ChallengeID, c.Nonce)
	c.Signature = l8crypto.Encode(ed25519.Sign(key, message))
	raw, err := discovery.Post(ctx, s.cfg.Transport, endpoint, c)
	if err != nil {
		return err
	}
	var response l8.ChallengeResponse
	if err := json.Unmarshal(raw, &response); err != nil {
		return err
	}
	signature, err := l8crypto.Decode("receiver_signature", response.ReceiverSignature, ed25519.SignatureSize)
	if err == nil && !ed25519.Verify(advertised, message, signature) {
		err = errors.New("receiver_signature does not match the public_key of the metadata")
	}
	return err
}
