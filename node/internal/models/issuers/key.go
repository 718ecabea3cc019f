// Package issuers decides which backends of a pool may serve a call that depends on an account's state: a stored object, encrypted
// content, or the place of a user's uploads.
//
// A Table is only a cache. A backend that refuses the state has executed nothing, so after a restart or on another node a call finds
// its account by asking the backends in turn. The package does no I/O.
package issuers

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/aquifer-fleet/aquifer/internal/provider/modelapi"
)

// Key is a hash of the state that a call depends on, with the state's Kind in its lowest bits. It is stored as job.Call.Object. The
// zero Key stands for no state.
type Key uint64

// Kind is a kind of state.
type Kind uint8

// The kinds. Every odd Key is an Object, as all those of v0.4.0 are.
const (
	None Kind = 0
	// Object is a stored object that any backend may have, such as a response or an MCP session.
	Object Kind = 1
	// HostedObject is one that only providers have, such as a conversation. An inference server ignores its ID in a model call.
	HostedObject Kind = 2
	// Content is reasoning that the request carries itself.
	Content Kind = 4
	// Home is the account that gets a user's uploads.
	Home Kind = 6

	kindMask = 7
)

func hash(text string) uint64 {
	sum := sha256.Sum256([]byte(text))
	return binary.BigEndian.Uint64(sum[:])
}

func newKey(kind Kind, text string) Key { return Key(hash(text)&^kindMask | uint64(kind)) }

// OfID returns the Key of a stored object.
func OfID(id string) Key {
	if modelapi.IsHostedID(id) {
		return newKey(HostedObject, id)
	}
	return Key(hash(id) | uint64(Object))
}

// OfSession returns the Key of an MCP session, which is an Object.
func OfSession(id string) Key { return OfID("session " + id) }

// OfContent returns the Key of content with a mark of package modelapi.
func OfContent(mark string) Key { return newKey(Content, mark) }

// OfUser returns the Key of a user's Home.
func OfUser(user string) Key { return newKey(Home, user) }

// Kind returns the kind of the state.
func (k Key) Kind() Kind {
	if k%2 == 1 {
		return Object
	}
	return Kind(k & kindMask)
}

// NamesState reports whether the request itself names the state, so that a backend may refuse it.
func (k Key) NamesState() bool { return k.Kind() != None && k.Kind() != Home }

// Account identifies what a backend's state belongs to. It is the same on every node. 0 is no account.
type Account uint64

// AccountOf returns the Account of a backend's address and API key. Its name does not count, because a reload may give that to another.
func AccountOf(address, apiKey string) Account { return Account(hash(address+"\x00"+apiKey) | 1) }
