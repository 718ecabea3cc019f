package job

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
	"fmt"
	"io"
	"time"
)

// ID identifies a job. Its 16 bytes hold 48 bits of Unix milliseconds, the 24-bit tag of the node that accepted the job, and 56
// random bits. IDs sort by acceptance time, to the millisecond. Package intake puts a counter into the first 12 of the random
// bits, so that the IDs of one node also sort within a millisecond.
type ID [16]byte

// ParseID reads the 32 lower-case hexadecimal digits that String writes.
func ParseID(s string) (ID, error) {
	var id ID
	if len(s) != 2*len(id) {
		return ID{}, fmt.Errorf("job id must be 32 hexadecimal digits, got %d characters", len(s))
	}
	for i := range s {
		if c := s[i]; (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return ID{}, fmt.Errorf("job id must be 32 hexadecimal digits, got %q at %d", c, i)
		}
	}
	_, err := hex.Decode(id[:], []byte(s))
	return id, err
}

// String returns 32 lower-case hexadecimal digits.
func (id ID) String() string {
	var digits [2 * len(id)]byte
	hex.Encode(digits[:], id[:])
	return string(digits[:])
}

// IsZero reports whether id is the zero ID, which no job has.
func (id ID) IsZero() bool { return id == ID{} }

// Time returns when the job was accepted, to the millisecond.
func (id ID) Time() time.Time {
	var ms int64
	for _, b := range id[:6] {
		ms = ms<<8 | int64(b)
	}
	return time.UnixMilli(ms)
}

// NodeTag returns the tag of the node that generated the ID.
func (id ID) NodeTag() NodeTag { return NodeTag(id[6:9]) }

// NodeTag is the part of an ID that identifies the node that generated it.
type NodeTag [3]byte

// TagOf returns the tag of a node: the first 24 bits of the SHA-256 of its id.
func TagOf(nodeID string) NodeTag {
	sum := sha256.Sum256([]byte(nodeID))
	return NodeTag(sum[:3])
}

// IDs generates job IDs for one node. It is safe for concurrent use if Rand is.
type IDs struct {
	Tag NodeTag
	// Rand is the source of the random part, normally crypto/rand.Reader.
	Rand io.Reader
}

// New returns a new ID with the timestamp now. It fails only if reading from Rand fails.
func (g IDs) New(now time.Time) (ID, error) {
	var id ID
	ms := now.UnixMilli()
	for i := 5; i >= 0; i-- {
		id[i] = byte(ms)
		ms >>= 8
	}
	copy(id[6:9], g.Tag[:])
	if _, err := io.ReadFull(g.Rand, id[9:]); err != nil {
		return ID{}, fmt.Errorf("generate job id: %w", err)
	}
	return id, nil
}

// MarshalText returns the same text as String, for logs and JSON.
func (id ID) MarshalText() ([]byte, error) { return []byte(id.String()), nil }

// FirstIDAt returns an ID that follows those of all jobs that were accepted before t.
func FirstIDAt(t time.Time) (id ID) {
	binary.BigEndian.PutUint64(id[:], uint64(t.UnixMilli())<<16) // an ID starts with 48 bits of its time
	return id
}
