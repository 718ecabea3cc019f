package protocol

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// Cursor is a position in a transcript, written <epoch>-<seq>. It is the stream_id of a recorded message.
// The zero Cursor, 0-0, is before every message.
type Cursor struct {
	// Epoch identifies one life of the transcript. A transcript that expired or was lost starts again in a new epoch.
	Epoch uint64
	// Seq counts the entries of the epoch from 1. Commands count too, and the count jumps ahead after a restart of the store,
	// so a client sees holes.
	Seq uint64
}

// ParseCursor parses the form that String returns.
func ParseCursor(s string) (Cursor, error) {
	first, second, _ := strings.Cut(s, "-")
	epoch, errEpoch := strconv.ParseUint(first, 10, 64)
	seq, errSeq := strconv.ParseUint(second, 10, 64)
	if errEpoch != nil || errSeq != nil {
		return Cursor{}, fmt.Errorf("a cursor must be <integer>-<integer>, got %.64q", s)
	}
	return Cursor{epoch, seq}, nil
}

// String returns <epoch>-<seq>.
func (c Cursor) String() string { return string(c.append(make([]byte, 0, 32))) }

func (c Cursor) append(b []byte) []byte {
	return strconv.AppendUint(append(strconv.AppendUint(b, c.Epoch, 10), '-'), c.Seq, 10)
}

// IsZero reports whether c is 0-0.
func (c Cursor) IsZero() bool { return c == Cursor{} }

// Compare returns -1, 0 or 1 as c is before, at or after other.
func (c Cursor) Compare(other Cursor) int {
	return cmp.Or(cmp.Compare(c.Epoch, other.Epoch), cmp.Compare(c.Seq, other.Seq))
}

// MarshalText implements encoding.TextMarshaler.
func (c Cursor) MarshalText() ([]byte, error) { return c.append(nil), nil }

// UnmarshalText implements encoding.TextUnmarshaler.
func (c *Cursor) UnmarshalText(text []byte) (err error) {
	*c, err = ParseCursor(string(text))
	return err
}
