package cluster

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// SealLife is the maximum difference between a signature's timestamp and the verifying node's clock. A captured request can be
// replayed to the same node for that long, so every request between peers must be idempotent.
const SealLife = 30 * time.Second

// minSecretBytes is the minimum length of a secret. 128 bits are infeasible to guess.
const minSecretBytes = 16

// Signature verification errors. Their texts are meant for operators and reveal nothing about the secret.
var (
	ErrSealBroken   = errors.New("the peer's signature is wrong: the nodes have different secrets, or the request was modified in transit")
	ErrSealOld      = fmt.Errorf("the peer's timestamp differs from this node's clock by more than %v", SealLife)
	ErrSealNotForUs = errors.New("the peer's request is for another node")
	ErrSealBody     = errors.New("the peer's request body does not match its signature")
)

// Seal signs and verifies requests between nodes with HMAC-SHA256. A valid signature proves that the sender has a shared secret,
// and that the request is recent, unmodified and addressed to this node. The zero Seal has no secret: it signs nothing and trusts
// every peer.
type Seal struct {
	self    string
	secrets *atomic.Pointer[[][]byte] // shared by the copies of a Seal; nil without a secret
}

// NewSeal returns the Seal of the node with ID self. The first secret signs, and all secrets verify. To rotate a secret without
// downtime, append the new one on every node, then move it to the front, then remove the old one. Without secrets, the Seal
// trusts every peer.
func NewSeal(self string, secrets ...string) (Seal, error) {
	if len(secrets) == 0 {
		return Seal{self: self}, nil
	}
	s := Seal{self: self, secrets: new(atomic.Pointer[[][]byte])}
	if err := s.SetSecrets(secrets...); err != nil {
		return Seal{}, err
	}
	return s, nil
}

// SetSecrets replaces the secrets of s and of its copies. It cannot turn signatures on or off. After an error nothing has changed.
func (s Seal) SetSecrets(secrets ...string) error {
	if !s.Enforced() || len(secrets) == 0 {
		return errors.New("only a restart can set the first peer secret or remove the last")
	}
	var list [][]byte
	for _, secret := range secrets {
		if len(secret) < minSecretBytes {
			return fmt.Errorf("a peer secret must have at least %d bytes, got %d", minSecretBytes, len(secret))
		}
		list = append(list, []byte(secret))
	}
	s.secrets.Store(&list)
	return nil
}

// Enforced reports whether a secret is configured.
func (s Seal) Enforced() bool { return s.secrets != nil }

func (s Seal) signingSecret() []byte { return (*s.secrets.Load())[0] }

// Sign signs a request to the node with ID to, which is empty if the sender does not know the receiver. body is the complete
// request body. The signature covers these values, one per line: the version, method, path with query, sender, receiver, time in
// Unix ms, hexadecimal SHA-256 of the body, and the forwarding headers.
func (s Seal) Sign(r *http.Request, to string, body []byte) {
	var sum [sha256.Size]byte
	if s.Enforced() {
		sum = sha256.Sum256(body)
	}
	s.SignHash(r, to, sum)
}

// SignHash is Sign for a body that is not in memory. sum is its SHA-256.
func (s Seal) SignHash(r *http.Request, to string, sum [sha256.Size]byte) {
	h := r.Header
	s.address(h, to)
	if !s.Enforced() {
		return
	}
	h[timeHeader] = []string{strconv.FormatInt(time.Now().UnixMilli(), 10)}
	h[bodyHeader] = []string{hex.EncodeToString(sum[:])}
	h[signatureHeader] = []string{signatureVersion + hex.EncodeToString(mac(s.signingSecret(), r))}
}

// address names the sender and the receiver of a request.
func (s Seal) address(h http.Header, to string) {
	h[fromHeader] = []string{s.self}
	h[toHeader] = []string{to}
}

// signatureVersion prefixes each signature, so that the scheme can change later.
const signatureVersion = "v1="

func mac(secret []byte, r *http.Request) []byte {
	h := r.Header
	lines := strings.Join([]string{
		signatureVersion, r.Method, r.URL.RequestURI(), h.Get(fromHeader), h.Get(toHeader), h.Get(timeHeader), h.Get(bodyHeader),
		h.Get(forwardedHeader), h.Get(triedHeader),
	}, "\n")
	m := hmac.New(sha256.New, secret)
	m.Write([]byte(lines))
	return m.Sum(nil)
}

// verifyHeaders verifies a request's signature, timestamp and receiver without reading the body. The body still needs verifyBody.
// Client headers that were forwarded with the request are not signed.
func (s Seal) verifyHeaders(r *http.Request) error {
	hexadecimal, known := strings.CutPrefix(r.Header.Get(signatureHeader), signatureVersion)
	signature, err := hex.DecodeString(hexadecimal)
	if err != nil || !known || !s.matchesAnySecret(r, signature) {
		return ErrSealBroken
	}
	ms, err := strconv.ParseInt(r.Header.Get(timeHeader), 10, 64)
	if err != nil {
		return ErrSealBroken
	}
	if off := time.Since(time.UnixMilli(ms)); off > SealLife || off < -SealLife {
		return ErrSealOld
	}
	if s.misdirected(r) {
		return ErrSealNotForUs
	}
	return nil
}

// misdirected reports whether a request is addressed to another node.
func (s Seal) misdirected(r *http.Request) bool {
	to := r.Header.Get(toHeader)
	return to != "" && s.self != "" && to != s.self
}

func (s Seal) matchesAnySecret(r *http.Request, signature []byte) bool {
	return slices.ContainsFunc(*s.secrets.Load(), func(secret []byte) bool { return hmac.Equal(signature, mac(secret, r)) })
}

// verifyBody returns ErrSealBody if body does not match the signed hash.
func verifyBody(r *http.Request, body []byte) error {
	sum := sha256.Sum256(body)
	if r.Header.Get(bodyHeader) != hex.EncodeToString(sum[:]) {
		return ErrSealBody
	}
	return nil
}

// SignResponse signs text in the header of the response to r, which has passed through NewGate. The signature is valid only for r.
func (s Seal) SignResponse(header http.Header, r *http.Request, text string) {
	if hop, _ := HopOf(r); hop.Sealed {
		header.Set(signatureHeader, responseSignature(s.signingSecret(), hop.signature, text))
	}
}

// VerifyResponse reports whether a peer has signed text in the header of its response to r, which s has signed.
func (s Seal) VerifyResponse(header http.Header, r *http.Request, text string) bool {
	return s.Enforced() && slices.ContainsFunc(*s.secrets.Load(), func(secret []byte) bool {
		want := responseSignature(secret, r.Header.Get(signatureHeader), text)
		return hmac.Equal([]byte(header.Get(signatureHeader)), []byte(want))
	})
}

func responseSignature(secret []byte, request, text string) string {
	m := hmac.New(sha256.New, secret)
	m.Write([]byte("response\n" + request + "\n" + text)) // the text of a request starts with signatureVersion
	return signatureVersion + hex.EncodeToString(m.Sum(nil))
}
