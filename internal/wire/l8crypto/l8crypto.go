// Package l8crypto holds the header names, signed messages and cipher of L8 0.2, which senders and receivers have in common.
package l8crypto

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/ecdh"
	"crypto/ed25519"
	"crypto/hkdf"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"strings"
)

// The headers of a delivery, in canonical form.
const (
	HeaderDeliveryID   = "X-L8-Delivery-Id"
	HeaderTimestamp    = "X-L8-Timestamp"
	HeaderKeyID        = "X-L8-Key-Id"
	HeaderSignature    = "X-L8-Signature"
	HeaderEncryption   = "X-L8-Encryption"
	HeaderEphemeralKey = "X-L8-Ephemeral-Key"
	HeaderNonce        = "X-L8-Nonce"
	HeaderContentType  = "X-L8-Content-Type"
)

// Names that the protocol defines.
const (
	Algorithm            = "ed25519"
	Encryption           = "x25519-hkdf-sha256-aes256gcm"
	EncryptedContentType = "application/l8-encrypted"
	CapabilitySigned     = "signed_payloads"
	CapabilityEncrypted  = "encrypted_payloads"
)

// NonceSize is the size of the cipher's nonce in bytes.
const NonceSize = 12

// Encode returns b in standard base64 with padding, the protocol's only binary encoding.
func Encode(b []byte) string { return base64.StdEncoding.EncodeToString(b) }

// Decode decodes a base64 field of size bytes. The error names the field.
func Decode(field, value string, size int) ([]byte, error) {
	b, err := base64.StdEncoding.DecodeString(value)
	if err != nil || len(b) != size {
		return nil, fmt.Errorf("%s must be %d bytes in base64, got %.100q", field, size, value)
	}
	return b, nil
}

// DecodeExchangeKey decodes a base64 X25519 public key.
func DecodeExchangeKey(field, value string) (*ecdh.PublicKey, error) {
	b, err := Decode(field, value, 32)
	if err != nil {
		return nil, err
	}
	return ecdh.X25519().NewPublicKey(b)
}

// KeyID returns the short name of a public key.
func KeyID(key ed25519.PublicKey) string { return Encode(key[:8]) }

// ChallengeMessage returns the message that both sides of a handshake sign.
func ChallengeMessage(id, nonce string) []byte { return []byte(id + ":" + nonce) }

// DeliveryMessage returns the message that the sender of a delivery signs. body is the body on the wire.
func DeliveryMessage(id, timestamp string, body []byte) []byte {
	sum := sha256.Sum256(body)
	return MessageOfHash(id, timestamp, sum[:])
}

// MessageOfHash is DeliveryMessage for a body with the given SHA-256 hash.
func MessageOfHash(id, timestamp string, sum []byte) []byte {
	return []byte(id + "." + timestamp + "." + Encode(sum))
}

// EndsLikeDelivery reports whether s ends with a dot and a base64 SHA-256 hash, as every DeliveryMessage does.
func EndsLikeDelivery(s string) bool {
	_, last, found := strings.CutLast(s, ".")
	sum, err := base64.StdEncoding.DecodeString(last)
	return found && err == nil && len(sum) == sha256.Size
}

// AdditionalData returns the data that binds a ciphertext to its delivery.
func AdditionalData(id, timestamp string) []byte { return []byte(id + "." + timestamp) }

// NewCipher returns the cipher of one delivery. shared is the X25519 secret of the ephemeral key and the receiver's key.
func NewCipher(shared []byte, ephemeral, receiver *ecdh.PublicKey) (cipher.AEAD, error) {
	key, err := hkdf.Key(sha256.New, shared, slices.Concat(ephemeral.Bytes(), receiver.Bytes()), "l8/0.2 payload", 32)
	if err != nil {
		return nil, err
	}
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCM(block)
}
