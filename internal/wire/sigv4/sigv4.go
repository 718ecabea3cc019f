// Package sigv4 reads the headers of a request that has an AWS Signature Version 4. It neither signs nor verifies.
package sigv4

import (
	"net/http"
	"strings"
	"time"
)

// scheme starts the Authorization header of both algorithms, AWS4-HMAC-SHA256 and AWS4-ECDSA-P256-SHA256.
const scheme = "AWS4-"

// life is how long a signature is used. AWS accepts one for five minutes, and the last is left for clocks that differ.
const life = 4 * time.Minute

// Signed reports whether a request has a signature.
func Signed(h http.Header) bool { return strings.HasPrefix(h.Get("Authorization"), scheme) }

// Identity returns the part of an Authorization header that is the same for all requests of a caller. For a signature that part ends
// with the access key ID, which is no secret. Any other value is returned whole.
func Identity(authorization string) string {
	if strings.HasPrefix(authorization, scheme) {
		authorization, _, _ = strings.Cut(authorization, "/")
	}
	return authorization
}

// Expiry returns the latest time to send a request that has arrived now, or the zero time if it has no signature.
func Expiry(h http.Header, now time.Time) time.Time {
	if !Signed(h) {
		return time.Time{}
	}
	signed, err := time.Parse("20060102T150405Z", h.Get("X-Amz-Date"))
	if age := now.Sub(signed); err != nil || age < 0 || age >= life { // an SDK corrects its date if the local clock is wrong
		signed = now
	}
	return signed.Add(life)
}
