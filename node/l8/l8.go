// Package l8 lets a Go webhook receiver verify and decrypt the deliveries of Aquifer nodes, using version 0.2 of the L8 protocol.
//
// A node signs its deliveries only to a receiver that has completed the L8 handshake. [Receiver.Handler] serves the handshake and
// passes only authentic deliveries on to the application. The package uses only the standard library. See docs/guides/webhooks.md.
//
// The handler responds with 401 to a delivery that is unsigned, changed, replayed, more than 5 minutes old or from an
// unknown node. It detects replays by the values of X-L8-Delivery-Id in its memory, which a restart clears and other
// copies do not share. That header is new for each attempt, so use X-Aqueduct-Delivery-Id to detect duplicates. If the
// node also signs with Standard Webhooks, verify webhook-signature against the encrypted body.
//
// A node repeats a failed handshake every 5 minutes. When you add L8 to a receiver, wait that long before you reject
// unsigned deliveries.
//
// To check a receiver in another language, use testdata/vectors.json. Start a new receiver for each vector, with its
// clock at the file's field now.
//
// # The node's key
//
// A node keeps its private key in the file .l8-key beside its store, or at L8_KEY_PATH. It publishes the public key at
// its own /.well-known/l8, and in GET /health. Each node of a cluster has its own key, so a receiver must accept them
// all, unless all nodes have the same L8_PRIVATE_KEY. To rotate a key, replace it and restart the node.
//
// # Trust files
//
// After a handshake, the node saves the receiver's public keys in the directory l8-trust beside its own key. This is
// l8-trust/app.example.com_8443.json:
//
//	{
//	  "domain": "https://app.example.com:8443",
//	  "public_key": "gTl3Dqh9F19Wo1Rmw0x+zMuNipG07jeiXfYPW4/Js5Q=",
//	  "validated_at": 1798236000,
//	  "protocol_version": "0.2",
//	  "capabilities": ["signed_payloads", "encrypted_payloads"],
//	  "encryption_public_key": "Xf7dO2vUf2+ijuFdlp1bsOpTd01Ii9r53xxuASSz7yI="
//	}
//
// Trust does not expire. When a receiver changes its encryption key, or turns encryption on or off, delete its file on
// each node. No restart is needed.
//
// To pin a receiver's key, write the file yourself. A pin does not hold for a host that also publishes request schemas:
// when they change, the node deletes the file and repeats the handshake.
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
