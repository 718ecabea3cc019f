// Package l8 lets a Go webhook receiver verify and decrypt the deliveries of Aquifer nodes, using version 0.2 of the L8 protocol.
//
// A node signs its deliveries only to a receiver that has completed the L8 handshake. [Receiver.Handler] serves the handshake and
// passes only authentic deliveries on to the application. The package uses only the standard library. See docs/guides/webhooks.md.
package l8

import "time"

const (
	// Version is the version of the protocol.
	Version = "0.2"
	// MetadataPath is where a sender or a receiver serves its Metadata.
	MetadataPath = "/.well-known/l8"
	// ChallengePath is where a Receiver accepts a Challenge.
	ChallengePath = "/l8/challenge"
	// Tolerance is how far a timestamp may be from the receiver's clock, in either direction.
	Tolerance = 5 * time.Minute
)

// Metadata is the body of GET /.well-known/l8. Keys are in standard base64.
type Metadata struct {
	ProtocolVersion     string   `json:"protocol_version"`
	ServiceName         string   `json:"service_name"`
	PublicKey           string   `json:"public_key"`         // Ed25519
	ChallengeEndpoint   string   `json:"challenge_endpoint"` // a path or an absolute URL
	SupportedAlgorithms []string `json:"supported_algorithms"`
	Capabilities        []string `json:"capabilities"`
	EncryptionPublicKey string   `json:"encryption_public_key,omitempty"` // X25519
	SpecURL             string   `json:"spec_url,omitempty"`
}

// Challenge is the request of a handshake. The key and the signature are in standard base64.
type Challenge struct {
	ChallengeID     string `json:"challenge_id"`
	Nonce           string `json:"nonce"`
	Timestamp       int64  `json:"timestamp"` // Unix s
	SenderPublicKey string `json:"sender_public_key"`
	Signature       string `json:"signature"` // of "challenge_id:nonce"
}

// ChallengeResponse proves that a receiver has the private key of its Metadata.
type ChallengeResponse struct {
	ChallengeID       string `json:"challenge_id"`
	Nonce             string `json:"nonce"`
	ReceiverSignature string `json:"receiver_signature"` // of "challenge_id:nonce"
	ReceiverPublicKey string `json:"receiver_public_key"`
}

// fresh reports whether a Unix timestamp is within Tolerance of now.
func fresh(timestamp int64, now time.Time) bool {
	const limit = int64(Tolerance / time.Second)
	return timestamp >= now.Unix()-limit && timestamp <= now.Unix()+limit
}
