package transcript

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

// Catalog is the part of a Store that lets an operator find and read transcripts. Its methods change nothing.
type Catalog interface {
	// List returns a page of unexpired transcripts and the cursor of the next page. The first cursor and the last are empty.
	// The work of one call is bounded, so a short or empty page may have a successor. A page has at most limit transcripts,
	// unless the store cannot split a small group. A transcript that exists throughout the listing appears at least once.
	List(ctx context.Context, cursor string, limit int) (page []Summary, next string, err error)
	// ListUser is List for the transcripts whose UserOf is user, and costs no more for those of other users. Its pages
	// include those others until the store has indexed the transcripts of earlier releases. If next is the text of a
	// Key, the pages must be in the order of the keys, and the text of any Key must be a cursor.
	ListUser(ctx context.Context, user, cursor string, limit int) (page []Summary, next string, err error)
	// CountUnattributed returns about how many transcripts have no user, or 0 while ListUser lists them.
	CountUnattributed(ctx context.Context) (int, error)
	// Stat describes one transcript. The Bounds are zero if there is none.
	Stat(ctx context.Context, key Key) (Summary, error)
	// ReadKey is Store.Read for a Key.
	ReadKey(ctx context.Context, key Key, after protocol.Cursor, limit int) (Page, error)
}

// ErrListCursor is the error of Catalog.List for a cursor that it has not returned.
var ErrListCursor = errors.New("cursor must be the next_cursor of an earlier page")

// Key is the SHA-256 of a session ID, under which a store keeps the transcript.
type Key [sha256.Size]byte

// KeyOf returns the key of a session.
func KeyOf(session string) Key { return sha256.Sum256([]byte(session)) }

// UserOf returns the user whom a session's ID names, or "".
func UserOf(session string) string { return sitesession.AddressOf(session).User }

// ParseKey parses the form that String returns.
func ParseKey(text string) (Key, error) {
	raw, err := hex.DecodeString(text)
	if err != nil || len(raw) != sha256.Size {
		return Key{}, fmt.Errorf("key must be 64 hexadecimal digits, got %.80q", text)
	}
	return Key(raw), nil
}

// String returns the key in hexadecimal.
func (k Key) String() string { return hex.EncodeToString(k[:]) }

// Summary describes a transcript.
type Summary struct {
	Bounds
	Key Key
	// Session is the ID. It is empty if the store cannot decrypt it, or an earlier release has not recorded it.
	Session string
	// Updated is when the transcript started or last grew. It is derived from Expires and the current Retention.
	Updated, Expires time.Time
}
