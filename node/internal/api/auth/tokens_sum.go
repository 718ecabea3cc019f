package auth

import (
	"crypto/sha256"
	"fmt"
)

// Sum returns a hash of the tokens and their roles. Their order does not affect it.
func (t *Tokens) Sum() [sha256.Size]byte { return sha256.Sum256(fmt.Append(nil, t.roles)) }
