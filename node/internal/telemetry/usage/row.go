package usage

import (
	"strings"
	"time"
)

// Day is a day in UTC, counted from the Unix epoch.
type Day int32

const secondsPerDay = 24 * 60 * 60

// DayOf returns the day of t.
func DayOf(t time.Time) Day { return Day(t.Unix() / secondsPerDay) }

// ParseDay reads the result of Day.String.
func ParseDay(text string) (Day, error) {
	t, err := time.Parse(time.DateOnly, text)
	return DayOf(t), err
}

// String returns the day in the form 2006-01-02.
func (d Day) String() string { return time.Unix(int64(d)*secondsPerDay, 0).UTC().Format(time.DateOnly) }

// Key selects the calls that a row counts. Model is "" for calls that name none.
type Key struct {
	User  string `cbor:"1,keyasint"`
	Route string `cbor:"2,keyasint"`
	Model string `cbor:"3,keyasint,omitempty"`
}

// maxNameBytes limits the user and the model of a row, which clients choose.
const maxNameBytes = 256

func storable(name string) string {
	return strings.ToValidUTF8(name[:min(len(name), maxNameBytes)], "?")
}

// Counts describes a set of calls.
type Counts struct {
	Calls    int64 `cbor:"1,keyasint,omitempty"`
	Failures int64 `cbor:"2,keyasint,omitempty"` // a part of Calls
	WaitMS   int64 `cbor:"3,keyasint,omitempty"`

	InputTokens  int64 `cbor:"4,keyasint,omitempty"`
	CachedTokens int64 `cbor:"5,keyasint,omitempty"` // a part of InputTokens
	OutputTokens int64 `cbor:"6,keyasint,omitempty"`
	// Estimated counts the calls whose tokens the node has estimated.
	Estimated int64 `cbor:"7,keyasint,omitempty"`

	// Streams counts the streams that had output. FirstTokenMS sums their times from the request to that output.
	Streams      int64 `cbor:"8,keyasint,omitempty"`
	FirstTokenMS int64 `cbor:"9,keyasint,omitempty"`

	// BackendUS sums the times of all requests at a backend, in microseconds, because many take less than a millisecond.
	BackendUS int64 `cbor:"10,keyasint,omitempty"`
}

// Tokens returns the sum of the input and output tokens.
func (c *Counts) Tokens() int64 { return c.InputTokens + c.OutputTokens }

func (c *Counts) add(more Counts) {
	c.Calls += more.Calls
	c.Failures += more.Failures
	c.WaitMS += more.WaitMS
	c.InputTokens += more.InputTokens
	c.CachedTokens += more.CachedTokens
	c.OutputTokens += more.OutputTokens
	c.Estimated += more.Estimated
	c.Streams += more.Streams
	c.FirstTokenMS += more.FirstTokenMS
	c.BackendUS += more.BackendUS
}

// row is what one writer has counted for one key on one day. It has this form in the store and between nodes.
type row struct {
	ID      rowID  `cbor:"1,keyasint"`
	Version uint64 `cbor:"2,keyasint"` // the writer's change that last touched the row
	Key     Key    `cbor:"3,keyasint"`
	Counts  Counts `cbor:"4,keyasint"`
	// CreatedAt is in Unix ms. v0.13.0 leaves it out.
	CreatedAt int64 `cbor:"5,keyasint,omitempty"`
}

type rowID struct {
	Writer  uint64 `cbor:"1,keyasint"`
	Created uint64 `cbor:"2,keyasint"` // the row's first Version
}

// vector maps each writer of a day to the version up to which a node has its rows.
type vector map[uint64]uint64

// aheadOf reports whether v covers a change that other lacks.
func (v vector) aheadOf(other vector) bool {
	for writer, version := range v {
		if version > other[writer] {
			return true
		}
	}
	return false
}
