package auth

import (
	"crypto/sha256"

	"github.com/aquifer-fleet/aquifer/node/internal/routes/routing"
	"github.com/aquifer-fleet/aquifer/node/internal/transport/mux"
)

// Role is what a token allows.
type Role struct {
	// Access is mux.API or mux.Admin.
	Access mux.Access
	// User is set for a user token, whose Access is mux.API.
	User string
}

// Tokens is a set of tokens with their roles. The zero value is empty. A set must not change once a Guard uses it.
//
// It keeps only the hashes of the tokens, so the time of a lookup reveals nothing about a token.
type Tokens struct {
	roles map[tokenHash]Role
	byID  map[string]tokenHash // by tokenID
	users map[string]bool      // true for a user token
}

type tokenHash = [sha256.Size]byte

// Add adds a token.
func (t *Tokens) Add(token string, r Role) {
	if t.roles == nil {
		t.roles, t.byID, t.users = make(map[tokenHash]Role), make(map[string]tokenHash), make(map[string]bool)
	}
	hash := sha256.Sum256([]byte(token))
	t.roles[hash], t.byID[tokenID(hash)] = r, hash
	if r.User != "" {
		t.users[r.User] = true
	} else {
		t.users[routing.UserOfKey(token)], t.users[routing.UserOfKey("Bearer "+token)] = false, false
	}
}

// HasUser reports whether a token identifies the user: a user token, or another token that a client uses as its API key.
func (t *Tokens) HasUser(user string) bool {
	_, found := t.users[user]
	return found
}

// Users returns the users of HasUser, with the value true for those of user tokens. The caller must not change the map.
func (t *Tokens) Users() map[string]bool { return t.users }

// Role returns the role of a token, or false for an unknown token.
func (t *Tokens) Role(token string) (Role, bool) {
	r, ok := t.roles[sha256.Sum256([]byte(token))]
	return r, ok
}

// Len returns the number of tokens.
func (t *Tokens) Len() int { return len(t.roles) }
