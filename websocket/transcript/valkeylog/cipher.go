package valkeylog

import (
	"crypto/sha1" //nolint:gosec // the only digest that a script has; see digest
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"strings"

	"github.com/valkey-io/valkey-go"

	"github.com/aquifer-fleet/aquifer/internal/keyring"
	"github.com/aquifer-fleet/aquifer/websocket/transcript"
)

// The names under which a transcript's values are encrypted. A payload's name is that of payloadField.
const (
	fieldSession     = "session"
	fieldConnections = "connections"
)

// digestLength is the length of the digest that follows encrypted connections.
const digestLength = 2 * sha1.Size

// cipher converts the values of one transcript. Without keys it stores them unchanged, as earlier releases expect them.
type cipher struct {
	ring keyring.Ring
	key  transcript.Key
}

// keyIDs lists the IDs of a ring's keys for the scripts.
func keyIDs(ring keyring.Ring) string {
	ids := make([]string, len(ring))
	for i := range ring {
		ids[i] = ring.ID(i)
	}
	return strings.Join(ids, " ")
}

// payloadField binds a payload to its entry.
func payloadField(e *transcript.Entry) string {
	return string(e.Direction) + " " + string(e.Type) + " " + e.MessageID
}

func (c cipher) seal(field string, plain []byte) (string, error) {
	if len(c.ring) == 0 || len(plain) == 0 {
		return valkey.BinaryString(plain), nil
	}
	sealed, err := c.ring.Seal(c.key[:], field, plain)
	return valkey.BinaryString(sealed), err
}

// open reverses seal. A transcript may mix plain and encrypted values.
func (c cipher) open(field, stored string) ([]byte, error) {
	if !keyring.IsEncrypted(stored) {
		return []byte(stored), nil
	}
	plain, err := c.ring.Open(c.key[:], field, []byte(stored))
	if err != nil {
		return nil, fmt.Errorf("decrypt transcript: %w", err)
	}
	return plain, nil
}

// swapArgs returns the salt, the digest of the old value and the stored form of the new one. The salt keeps a reader of Valkey who
// lacks the session ID from guessing the value.
func (c cipher) swapArgs(session string, swap *transcript.Swap) (args [3]string, err error) {
	if swap == nil {
		return args, nil
	}
	sum := sha256.Sum256([]byte(fieldConnections + " " + session))
	salt := hex.EncodeToString(sum[:16])
	stored, err := c.seal(fieldConnections, []byte(swap.New))
	if keyring.IsEncrypted(stored) {
		stored += digest(salt + swap.New)
	}
	return [3]string{salt, digest(salt + swap.Old), stored}, err
}

func (c cipher) openConnections(stored string) (string, error) {
	if keyring.IsEncrypted(stored) && len(stored) > digestLength {
		stored = stored[:len(stored)-digestLength]
	}
	plain, err := c.open(fieldConnections, stored)
	return string(plain), err
}

// digest equals redis.sha1hex. It detects a concurrent change, and authenticates nothing.
func digest(text string) string {
	sum := sha1.Sum([]byte(text)) //nolint:gosec // see above
	return hex.EncodeToString(sum[:])
}
