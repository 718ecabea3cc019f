package job

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"strconv"
)

// Scope is the namespace in which an idempotency key is unique.
type Scope uint8

const (
	// ScopeUser makes the key unique per user.
	ScopeUser Scope = iota
	// ScopeShared makes the key unique across all users.
	ScopeShared
)

// Key is an idempotency key with its scope. At most one job holds a given Key; see KeyHold.
type Key struct {
	Scope  Scope
	UserID string // empty for ScopeShared
	Name   string // the client's idempotent_key
	// Hashed means that Name is the WireHash of a key whose name and scope are unknown. See Request.KeyHashed.
	Hashed bool
}

// hashedKeyTag takes the place of the scope in the Hash of a hashed key, so that no client's key has the same Hash.
const hashedKeyTag = 0xff

// KeyHash identifies a Key inside a node.
type KeyHash [32]byte

// Prefix returns the first eight bytes of the hash, for compact lists of keys.
func (h KeyHash) Prefix() uint64 { return binary.BigEndian.Uint64(h[:]) }

// Hash returns the hash that identifies the key within a node. It length-prefixes the user and the name, so two different keys
// never hash the same input, as they can with WireHash.
func (k Key) Hash() KeyHash {
	var buf [hashBufSize]byte
	if k.Hashed {
		return sha256.Sum256(append(append(buf[:0], hashedKeyTag), k.Name...))
	}
	return sha256.Sum256(appendLengthPrefixed(append(buf[:0], byte(k.Scope)), k.UserID, k.Name))
}

// WireHash returns the hash that identifies the key to external systems, in lower-case hexadecimal: sha256(user_id ":"
// idempotent_key), or sha256("shared" NUL idempotent_key) for a shared key.
func (k Key) WireHash() string {
	if k.Hashed {
		return k.Name
	}
	var buf [hashBufSize]byte
	joined := append(append(buf[:0], k.UserID...), ':')
	if k.Scope == ScopeShared {
		joined = append(buf[:0], "shared\x00"...)
	}
	sum := sha256.Sum256(append(joined, k.Name...))
	var digits [2 * len(sum)]byte
	hex.Encode(digits[:], sum[:])
	return string(digits[:])
}

// Tenant returns a hash of the key's user, or of the key itself if it is shared. All nodes compute the same value.
func (k Key) Tenant() uint64 {
	name := k.UserID
	if k.Scope == ScopeShared {
		name = k.WireHash()
	}
	var buf [hashBufSize]byte
	sum := sha256.Sum256(append(buf[:0], name...))
	return binary.BigEndian.Uint64(sum[:])
}

// PayloadHash is a hash of a request. See Request.Payload and Request.Fingerprint.
type PayloadHash [16]byte

// Payload returns the hash of the request's method, URL or pool, headers, groups and body. The order of the headers and
// the case of their names do not affect it. Every byte of the body does.
func (r *Request) Payload() PayloadHash {
	if r.LostCredentials() {
		return r.Removed().Payload
	}
	if r.Route != "" {
		return r.routePayload()
	}
	var buf [4 * hashBufSize]byte
	b := appendLengthPrefixed(buf[:0], r.Method, r.URL, r.PoolID, strconv.Itoa(len(r.Headers)))
	for _, hd := range r.Headers {
		b = appendLengthPrefixed(b, canonical(hd.Name), hd.Value)
	}
	h := sha256.New()
	h.Write(r.appendGroups(b))
	h.Write(r.Body)
	return PayloadHash(h.Sum(buf[:0]))
}

// hashBufSize is the size of the stack buffer for hash input. Longer input costs an allocation.
const hashBufSize = 256

// appendLengthPrefixed appends each part after its length, so that ("a", "bc") and ("ab", "c") differ.
func appendLengthPrefixed(b []byte, parts ...string) []byte {
	for _, p := range parts {
		b = binary.AppendUvarint(b, uint64(len(p)))
		b = append(b, p...)
	}
	return b
}
