package l8

import (
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/l8crypto"
)

// ErrRejected is wrapped by every error of Verify that is the delivery's fault.
var ErrRejected = errors.New("l8: delivery rejected")

func rejected(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrRejected, fmt.Sprintf(format, args...))
}

// Verify checks a delivery and returns its payload, decrypted if necessary. body must be the request body exactly as received.
//
// The error wraps ErrRejected if the delivery is unsigned, altered, stale, replayed or from an unknown sender. Respond to such a
// delivery with 401. Any other error comes from Config.Senders. Respond to it with 503, so that the sender retries.
func (r *Receiver) Verify(ctx context.Context, header http.Header, body []byte) ([]byte, error) {
	id, timestamp := header.Get(l8crypto.HeaderDeliveryID), header.Get(l8crypto.HeaderTimestamp)
	signature, err := l8crypto.Decode(l8crypto.HeaderSignature, header.Get(l8crypto.HeaderSignature), ed25519.SignatureSize)
	if err != nil {
		return nil, rejected("%v", err)
	}
	// A colon would let the response to a challenge pass as the signature of a delivery. A dot separates the signed fields.
	if id == "" || strings.ContainsAny(id, ".:") {
		return nil, rejected("%s must be an ID without dots and colons, got %.100q", l8crypto.HeaderDeliveryID, id)
	}
	now := time.Now()
	if seconds, err := strconv.ParseInt(timestamp, 10, 64); err != nil || !fresh(seconds, now) {
		return nil, rejected("%s must be within %.0f s of %d, got %.100q", l8crypto.HeaderTimestamp, Tolerance.Seconds(), now.Unix(), timestamp)
	}
	message := l8crypto.DeliveryMessage(id, timestamp, body)
	if err := r.checkSignature(ctx, header.Get(l8crypto.HeaderKeyID), message, signature); err != nil {
		return nil, err
	}
	payload, err := r.decrypt(header, body, l8crypto.AdditionalData(id, timestamp))
	if err != nil {
		return nil, rejected("%v", err)
	}
	if !r.deliveries.Add(id, now) {
		return nil, rejected("delivery %.100q was already received", id)
	}
	return payload, nil
}

// checkSignature looks for the sender's key, and looks once more in refreshed keys in case the sender has rotated its key.
func (r *Receiver) checkSignature(ctx context.Context, keyID string, message, signature []byte) error {
	named := func(key ed25519.PublicKey) bool {
		return len(key) == ed25519.PublicKeySize && l8crypto.KeyID(key) == keyID
	}
	keys, err := r.cfg.Senders(ctx, false)
	if !slices.ContainsFunc(keys, named) {
		keys, err = r.cfg.Senders(ctx, true)
	}
	switch i := slices.IndexFunc(keys, named); {
	case i < 0 && err != nil:
		return fmt.Errorf("l8: look up the sender's key: %w", err)
	case i < 0:
		return rejected("%s must name the key of a known sender, got %.100q", l8crypto.HeaderKeyID, keyID)
	case !ed25519.Verify(keys[i], message, signature):
		return rejected("%s does not match the delivery", l8crypto.HeaderSignature)
	}
	return nil
}

func (r *Receiver) decrypt(header http.Header, body, additionalData []byte) ([]byte, error) {
	key, want := r.cfg.EncryptionKey, ""
	if key != nil {
		want = l8crypto.Encryption
	}
	if got := header.Get(l8crypto.HeaderEncryption); got != want {
		return nil, fmt.Errorf("%s must be %q, got %.100q", l8crypto.HeaderEncryption, want, got)
	}
	if key == nil {
		return body, nil
	}
	ephemeral, err := l8crypto.DecodeExchangeKey(l8crypto.HeaderEphemeralKey, header.Get(l8crypto.HeaderEphemeralKey))
	if err != nil {
		return nil, err
	}
	nonce, err := l8crypto.Decode(l8crypto.HeaderNonce, header.Get(l8crypto.HeaderNonce), l8crypto.NonceSize)
	if err != nil {
		return nil, err
	}
	shared, err := key.ECDH(ephemeral)
	if err != nil {
		return nil, err
	}
	aead, err := l8crypto.NewCipher(shared, ephemeral, key.PublicKey())
	if err != nil {
		return nil, err
	}
	payload, err := aead.Open(nil, nonce, body, additionalData)
	if err != nil {
		return nil, errors.New("the body was not encrypted for this receiver's key")
	}
	return payload, nil
}
