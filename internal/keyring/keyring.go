// Package keyring encrypts the values that nodes keep in Valkey: the copies of jobs and the WebSocket transcripts.
package keyring

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
)

// The first byte of a stored value names its format. An encrypted value continues with the ID of its key.
const (
	formatPlain     = 0
	formatEncrypted = 1
	keyIDLength     = 4
)

// key is an encryption key.
type key struct {
	secret, id []byte
}

// Ring encrypts values with its first key and decrypts them with any. Without keys it stores them as they are.
type Ring []key

// New returns a ring with one key for each secret.
func New(secrets []string) Ring {
	ring := make(Ring, len(secrets))
	for i, s := range secrets {
		ring[i].secret = []byte(s)
		ring[i].id = ring[i].derive([]byte("aquifer key id"))[:keyIDLength]
	}
	return ring
}

func (k key) derive(purpose []byte) []byte {
	mac := hmac.New(sha256.New, k.secret)
	mac.Write(purpose)
	return mac.Sum(nil)
}

// aead returns AES-256-GCM under a key that is derived for one owner. One key for all would exceed the limit of 2^32 random nonces
// within days.
func (k key) aead(owner []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(k.derive(owner))
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

// ID returns the ID of the key at an index, in hexadecimal. It reveals nothing about the key.
func (ring Ring) ID(index int) string { return hex.EncodeToString(ring[index].id) }

// IsEncrypted reports whether a stored value starts like an encrypted one. No JSON text does.
func IsEncrypted(stored string) bool { return stored != "" && stored[0] == formatEncrypted }

// Prefix returns the bytes that start each value that the first key has encrypted. The ring must have a key.
func (ring Ring) Prefix() string { return string(append([]byte{formatEncrypted}, ring[0].id...)) }

// Seal returns the stored form of a field. owner identifies the job or the transcript that has the field.
func (ring Ring) Seal(owner []byte, field string, plain []byte) ([]byte, error) {
	if len(ring) == 0 {
		return append([]byte{formatPlain}, plain...), nil
	}
	aead, err := ring[0].aead(owner)
	if err != nil {
		return nil, err
	}
	out := append(make([]byte, 0, 1+keyIDLength+len(plain)+aead.Overhead()), formatEncrypted)
	return aead.Seal(append(out, ring[0].id...), nil, plain, []byte(field)), nil
}

// Open reverses Seal. It accepts a plain value even with keys, so that encryption can be turned on while values exist.
func (ring Ring) Open(owner []byte, field string, stored []byte) ([]byte, error) {
	switch {
	case len(stored) > 0 && stored[0] == formatPlain:
		return stored[1:], nil
	case len(stored) <= keyIDLength || stored[0] != formatEncrypted:
		return nil, errors.New("unknown format")
	}
	keyID, sealed := stored[1:1+keyIDLength], stored[1+keyIDLength:]
	for _, k := range ring {
		if bytes.Equal(k.id, keyID) {
			aead, err := k.aead(owner)
			if err != nil {
				return nil, err
			}
			return aead.Open(nil, nil, sealed, []byte(field))
		}
	}
	return nil, fmt.Errorf("AQUIFER_REPLICATION_KEYS lacks the key with the ID %x", keyID)
}
