package routing

import (
	"crypto/sha256"
	"fmt"
	"slices"

	"github.com/aquifer-fleet/aquifer/internal/wire/sigv4"
	"github.com/aquifer-fleet/aquifer/node/job"
)

// Fingerprint identifies the requests of one tenant that an SDK could have sent as tries of one call.
type Fingerprint [sha256.Size]byte

var fingerprintHeaders = []string{"Accept", "Accept-Encoding", "Amz-Sdk-Invocation-Id", "Content-Type", "Range"}

// FingerprintOf covers every credential, because a target may take its API key from any header. Of the other headers it covers only
// those that select the form of the response. SDKs and proxies change many others with each try.
//
// An AWS SDK signs each try anew. The random ID that it gives to all tries of a call takes the place of the signature.
func FingerprintOf(q *job.Request) (f Fingerprint) {
	h := sha256.New()
	fmt.Fprintf(h, "%q %q %q %q", q.Route, q.UserID, q.Method, q.URL)
	for _, header := range q.Headers {
		if isCredential(header) || slices.Contains(fingerprintHeaders, header.Name) {
			fmt.Fprintf(h, " %q %q", header.Name, sigv4.Identity(header.Value))
		}
	}
	fmt.Fprint(h, "\n")
	h.Write(q.Body)
	h.Sum(f[:0])
	return f
}
