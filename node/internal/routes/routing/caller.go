package routing

import (
	"crypto/sha256"
	"encoding/hex"
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/wire/sigv4"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// CallerOf returns a hash of the API key and the other credentials of a request that is not withheld. It is never empty.
//
// As in SameCaller, cookies count only if nothing else identifies the caller, because an SDK's cookie jar gains some over time.
func CallerOf(q *job.Request) string {
	if q.LostCredentials() {
		return removedIdentity(q).caller
	}
	key := sigv4.Identity(apiKeyOf(q))
	others := job.Request{URL: q.URL, Headers: slices.DeleteFunc(slices.Clone(q.Headers), func(h job.Header) bool {
		return isCookie(h) || IsKeyPlaces(h)
	})}
	credentials := withQuery(&others)
	unidentified := key == "" && credentials == ""
	if unidentified && !UsesBackendKeys(q) {
		credentials = withQuery(q)
	}
	sum := sha256.Sum256([]byte(key + "\x00" + string(credentials)))
	return hex.EncodeToString(sum[:])
}
