package routing

import (
	"crypto/sha256"
	"encoding/hex"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/job"
)

// identity holds the hashes that decide who may get the response to a request.
type identity struct {
	apiKey    string      // empty without an API key
	inHeaders Credentials // see CredentialsOf
	all       Credentials // also those in the query
	caller    string      // see CallerOf
}

// RemoveCredentials is job.Request.RemoveCredentials. SameCaller, CredentialsOf and CallerOf give the same results
// afterwards.
func RemoveCredentials(q *job.Request) bool {
	return q.RemoveCredentials(func(q *job.Request) string {
		return strings.Join([]string{apiKeyHash(q), string(CredentialsOf(q)), string(withQuery(q)), CallerOf(q)}, "/")
	})
}

// removedIdentity returns the hashes of a request that has lost its credentials.
func removedIdentity(q *job.Request) identity {
	parts := strings.Split(q.Removed().Caller, "/")
	if len(parts) < 4 {
		return identity{apiKey: "unreadable", inHeaders: "unreadable"} // no caller has these
	}
	return identity{apiKey: parts[0], inHeaders: Credentials(parts[1]), all: Credentials(parts[2]), caller: parts[3]}
}

// apiKeyHash returns a hash of a request's API key, or "" if it has none.
func apiKeyHash(q *job.Request) string {
	if q.LostCredentials() {
		return removedIdentity(q).apiKey
	}
	key := apiKeyOf(q)
	if key == "" {
		return ""
	}
	sum := sha256.Sum256([]byte(key))
	return hex.EncodeToString(sum[:16])
}
