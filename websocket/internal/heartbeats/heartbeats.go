// Package heartbeats recognizes the pings and pongs that libraries such as Socket.IO send as ordinary messages. The node and the
// JavaScript client must agree on them, so both use the table HEARTBEATS in js/aquifer.mjs, which also describes its fields.
package heartbeats

import (
	_ "embed"
	"encoding/base64"
	"encoding/json"
	"regexp"
	"strings"
	"sync"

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
	Ping        string         `json:"ping"`
	Pong        string         `json:"pong"`
	Mutual      bool           `json:"mutual"`
	Binary      bool           `json:"binary"`
}

//go:embed libraries.json
var librariesJSON []byte // written by make generate

var libraries = sync.OnceValue(func() (table []*library) {
	if err := json.Unmarshal(librariesJSON, &table); err != nil {
		panic("libraries.json: " + err.Error()) //nolint:forbidigo // the text is a constant, as with MustCompile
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
		text := textOf(payload, false)
		c.left--
		c.opening += "\n" + string(from) + strings.ReplaceAll(string(text[:min(len(text), prefixBytes)]), "\n", " ")
		c.identify()
		return Other
	}
	if c.library == nil || len(payload) > prefixBytes {
		return Other
	}
	switch text := textOf(payload, c.library.Binary); {
	case c.library.PingPattern.Match(text):
		return Ping
	case len(text) > 0 && string(text) == c.library.Pong:
		return Pong
	}
	return Other
}

// NeedsPong reports whether a message of the kind Ping needs an answer.
func (c *Classifier) NeedsPong() bool { return c.library.Pong != "" }

// Mutual reports whether the backend expects pings from a page that has nothing else to send.
func (c *Classifier) Mutual() bool { return c.library != nil && c.library.Mutual }

// Substitute returns the message that shows the backend that the page is alive: a pong, or a ping if the library is Mutual.
func (c *Classifier) Substitute() (message []byte, binary bool) {
	text := c.library.Pong
	if c.library.Mutual {
		text = c.library.Ping
	}
	if c.library.Binary {
		message, _ = base64.StdEncoding.DecodeString(text)
		return message, true
	}
	return []byte(text), false
}

// textOf returns a message as the table writes it, or nil if it has the other type.
func textOf(payload []byte, wantBinary bool) []byte {
	text, binary, err := protocol.RawMessage(payload)
	switch {
	case binary != wantBinary || err != nil:
		return nil
	case binary:
		return base64.StdEncoding.AppendEncode(nil, text)
	}
	return text
}
