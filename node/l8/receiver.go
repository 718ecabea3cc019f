package l8

import (
	"cmp"
	"crypto/ecdh"
	"crypto/ed25519"
	"errors"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/wire/l8crypto"
	"github.com/aquifer-fleet/aquifer/node/l8/internal/replay"
)

// Config configures a Receiver.
type Config struct {
	// Key is the receiver's identity. It is required.
	Key ed25519.PrivateKey
	// Senders provides the keys of the nodes whose deliveries are accepted. A handshake does not add a key, because any client can
	// perform one. If Senders is nil, the receiver accepts no delivery.
	Senders KeySource
	// EncryptionKey is an X25519 key. If it is set, senders encrypt every delivery, and the receiver rejects plaintext. Senders
	// store the public key, so the key must stay the same across restarts.
	EncryptionKey *ecdh.PrivateKey
	// ServiceName is shown in the metadata.
	ServiceName string
	// MaxBodyBytes limits the size of a delivery that Handler reads. 0 means 128 MiB, which fits any delivery of a node with
	// default settings.
	MaxBodyBytes int64
}

// Receiver responds to handshakes and verifies deliveries. It is safe for concurrent use.
type Receiver struct {
	cfg        Config
	nonces     replay.Cache
	deliveries replay.Cache
}

// NewReceiver returns a receiver, or an error if a key in c is invalid.
func NewReceiver(c Config) (*Receiver, error) {
	if len(c.Key) != ed25519.PrivateKeySize {
		return nil, fmt.Errorf("l8: Key must have %d bytes, got %d", ed25519.PrivateKeySize, len(c.Key))
	}
	if c.EncryptionKey != nil && c.EncryptionKey.Curve() != ecdh.X25519() {
		return nil, errors.New("l8: EncryptionKey must be an X25519 key")
	}
	if c.Senders == nil {
		c.Senders = StaticKeys()
	}
	c.MaxBodyBytes = cmp.Or(c.MaxBodyBytes, 128<<20)
	return &Receiver{
		cfg:    c,
		nonces: replay.Cache{TTL: Tolerance, Capacity: 100_000},
		// A delivery whose timestamp is ahead of the clock stays fresh for twice the tolerance.
		deliveries: replay.Cache{TTL: 2*Tolerance + time.Second, Capacity: 1_000_000},
	}, nil
}

// Metadata returns the document to serve at MetadataPath.
func (r *Receiver) Metadata() Metadata {
	m := Metadata{
		ProtocolVersion: Version, ServiceName: r.cfg.ServiceName, PublicKey: r.publicKey(), ChallengeEndpoint: ChallengePath,
		SupportedAlgorithms: []string{l8crypto.Algorithm}, Capabilities: []string{l8crypto.CapabilitySigned},
		SpecURL: "https://rjpruitt16.github.io/l8-protocol/spec.json",
	}
	if key := r.cfg.EncryptionKey; key != nil {
		m.SupportedAlgorithms = append(m.SupportedAlgorithms, l8crypto.Encryption)
		m.Capabilities = append(m.Capabilities, l8crypto.CapabilityEncrypted)
		m.EncryptionPublicKey = l8crypto.Encode(key.PublicKey().Bytes())
	}
	return m
}

func (r *Receiver) publicKey() string { return l8crypto.Encode(r.cfg.Key[ed25519.SeedSize:]) }

// Respond signs a challenge. An error means that the challenge is invalid, and its text is meant for the sender. Only a valid
// challenge uses up its nonce.
func (r *Receiver) Respond(c Challenge) (ChallengeResponse, error) {
	now := time.Now()
	if err := c.check(now); err != nil {
		return ChallengeResponse{}, err
	}
	if !r.nonces.Add(c.Nonce, now) {
		return ChallengeResponse{}, fmt.Errorf("nonce %.100q was already used", c.Nonce)
	}
	return ChallengeResponse{
		ChallengeID: c.ChallengeID, Nonce: c.Nonce, ReceiverPublicKey: r.publicKey(),
		ReceiverSignature: l8crypto.Encode(ed25519.Sign(r.cfg.Key, l8crypto.ChallengeMessage(c.ChallengeID, c.Nonce))),
	}, nil
}

func (c Challenge) check(now time.Time) error {
	switch {
	case c.ChallengeID == "":
		return errors.New("challenge_id is required")
	case c.Nonce == "":
		return errors.New("nonce is required")
	case !fresh(c.Timestamp, now):
		return fmt.Errorf("timestamp must be within %.0f s of %d, got %d", Tolerance.Seconds(), now.Unix(), c.Timestamp)
	case l8crypto.EndsLikeDelivery(c.Nonce):
		// One key signs both challenges and deliveries, so the response to this challenge would be a forged delivery's signature.
		return fmt.Errorf("nonce must not end with a dot and a base64 SHA-256 hash, got %.100q", c.Nonce)
	}
	key, err := l8crypto.Decode("sender_public_key", c.SenderPublicKey, ed25519.PublicKeySize)
	if err != nil {
		return err
	}
	signature, err := l8crypto.Decode("signature", c.Signature, ed25519.SignatureSize)
	if err != nil {
		return err
	}
	if !ed25519.Verify(key, l8crypto.ChallengeMessage(c.ChallengeID, c.Nonce), signature) {
		return errors.New(`signature must be the signature of "challenge_id:nonce" by sender_public_key`)
	}
	return nil
}
