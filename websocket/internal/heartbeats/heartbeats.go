// Package heartbeats recognizes the pings and pongs that libraries such as Socket.IO send as ordinary messages. The node and the
// JavaScript client must agree on them, so both use the table HEARTBEATS in js/aquifer.mjs, which also describes its fields.
package heartbeats

import (
	"encoding/json"
	"regexp"
	"strings"
	"sync"

	"github.com/aquifer-fleet/aquifer/websocket/js"
	"github.com/aquifer-fleet/aquifer/websocket/protocol"
)

const (
	openingMessages = 2
	// prefixBytes is how much of a message the opening has. No heartbeat is longer.
	prefixBytes = 100
)

// Direction is the sender of a message.
type Direction string

// The directions, as an opening shows them.
const (
	FromPage    Direction = ">"
	FromBackend Direction = "<"
)

// Kind is the role of a message.
type Kind int

// The kinds of messages.
const (
	Other Kind = iota
	Ping
	Pong
)

type library struct {
	Opening     *regexp.Regexp `json:"opening"`
	PingPattern *regexp.Regexp `json:"pingPattern"`
	Pong        string         `json:"pong"`
}

var libraries = sync.OnceValue(func() (table []*library) {
	_, literal, _ := strings.Cut(js.Source(), "const HEARTBEATS = ")
	if err := json.NewDecoder(strings.NewReader(literal)).Decode(&table); err != nil {
		panic("HEARTBEATS in aquifer.mjs must be JSON: " + err.Error()) //nolint:forbidigo // the text is a constant, as with MustCompile
	}
	return table
})

// Classifier identifies the library of one connection, and then its heartbeats. The zero value finds none.
type Classifier struct {
	library *library
	opening string
	left    int // messages that may still identify the library
}

// NewClassifier returns the Classifier for a handshake.
func NewClassifier(url, subprotocol string) Classifier {
	c := Classifier{opening: url + " " + subprotocol, left: openingMessages}
	c.identify()
	return c
}

func (c *Classifier) identify() {
	for _, l := range libraries() {
		if l.Opening.MatchString(c.opening) {
			*c = Classifier{library: l}
			return
		}
	}
}

// Classify returns the kind of the next message, given its payload. The messages that identify the library are of the kind Other.
func (c *Classifier) Classify(from Direction, payload []byte) Kind {
	if c.left > 0 {
		text := textOf(payload)
		c.left--
		c.opening += "\n" + string(from) + strings.ReplaceAll(string(text[:min(len(text), prefixBytes)]), "\n", " ")
		c.identify()
		return Other
	}
	if c.library == nil || len(payload) > prefixBytes {
		return Other
	}
	switch text := textOf(payload); {
	case c.library.PingPattern.Match(text):
		return Ping
	case len(text) > 0 && string(text) == c.library.Pong:
		return Pong
	}
	return Other
}

// Pong returns the answer to a message of the kind Ping, or "" if it needs none.
func (c *Classifier) Pong() string { return c.library.Pong }

func textOf(payload []byte) []byte {
	text, binary, err := protocol.RawMessage(payload)
	if binary || err != nil {
		return nil
	}
	return text
}
