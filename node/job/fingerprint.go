package job

import (
	"crypto/sha256"
	"net/url"
	"slices"
	"strconv"
	"strings"
)

// Hashes identify a request. Payload is cheap, so every job stores it. Fingerprint parses the body, so the node
// computes it only when it needs to compare two requests.
type Hashes struct {
	Payload PayloadHash
	// Fingerprint is zero if it is unknown, as for a job that a node of v0.13.0 reports.
	Fingerprint PayloadHash
}

// Hashes returns the request's Payload and Fingerprint.
func (r *Request) Hashes() Hashes { return Hashes{Payload: r.Payload(), Fingerprint: r.Fingerprint()} }

// Same reports whether two requests are the same job.
func (h Hashes) Same(other Hashes) bool {
	return h.Payload == other.Payload || (h.Fingerprint != PayloadHash{} && h.Fingerprint == other.Fingerprint)
}

// Repeats reports whether r is the same job as the request with the given hashes.
func (r *Request) Repeats(first Hashes) bool {
	return r.Payload() == first.Payload || first.Same(r.Hashes())
}

// SameJob reports whether two requests differ at most in what Fingerprint ignores.
func (r *Request) SameJob(other *Request) bool {
	return r.Payload() == other.Payload() || r.Fingerprint() == other.Fingerprint()
}

// Fingerprint is like Payload, but ignores what a client changes when it sends the same job again: credentials, trace
// headers and the spelling of a JSON body. It ignores all headers of a route's call.
//
// Nodes store and exchange fingerprints. After a change to the rules, only exact repeats would match the earlier jobs.
func (r *Request) Fingerprint() PayloadHash {
	if r.LostCredentials() {
		return r.Removed().Fingerprint
	}
	if r.Attached || r.Submitted != (PayloadHash{}) {
		return r.Submitted
	}
	b := appendLengthPrefixed(nil, r.Method, withoutURLCredentials(r.URL), r.PoolID, strconv.FormatBool(r.Relayed))
	for _, h := range r.Headers {
		if r.Route == "" && identifiesJob(h.Name) {
			b = appendLengthPrefixed(b, canonical(h.Name), h.Value)
		}
	}
	body := r.bodyHash()
	sum := sha256.Sum256(append(r.appendGroups(b), body[:]...))
	return PayloadHash(sum[:16])
}

// bodyHash hashes the value of a JSON body, and the bytes of any other.
func (r *Request) bodyHash() [sha256.Size]byte {
	contentType, _ := r.Header("Content-Type")
	if contentType == "" || strings.Contains(strings.ToLower(contentType), "json") {
		if value, ok := canonicalJSON(r.Body); ok {
			return sha256.Sum256(value)
		}
	}
	return sha256.Sum256(r.Body)
}

// identifiesJob reports whether a request with another value in this header is another job.
func identifiesJob(name string) bool {
	name = strings.ToLower(name)
	switch name {
	case "traceparent", "tracestate", "baggage", "b3", "uber-trace-id", "sentry-trace", "newrelic", "grpc-trace-bin",
		"elastic-apm-traceparent", "x-amzn-trace-id", "x-cloud-trace-context", "x-trace-id", "x-request-id",
		"request-id", "x-correlation-id", "correlation-id":
		return false
	case "x-amz-date", "webhook-timestamp", "svix-timestamp", "x-slack-request-timestamp":
		return false // it is renewed with its signature
	case "content-length":
		return false // it follows the spelling of the body
	}
	if strings.HasPrefix(name, "x-b3-") || strings.HasPrefix(name, "x-datadog-") {
		return false
	}
	return isIdempotencyHeader(name) || !Secret(name) || namesData(name)
}

// namesData reports whether a header with a Secret name says what a request is about, as X-Routing-Key does. To hide
// such a value does no harm, but to ignore it would drop a job.
func namesData(name string) bool {
	letters := strings.Map(lowerLetter, name)
	if kind, ok := strings.CutSuffix(letters, "key"); ok {
		return !endsInAny(kind, "api", "access", "auth", "secret", "subscription", "license", "app", "application",
			"functions", "master", "private", "client", "consumer", "admin", "service", "session", "hmac")
	}
	if kind, ok := strings.CutSuffix(letters, "token"); ok {
		return endsInAny(kind, "page", "next", "continuation", "cursor", "sync", "delta", "device", "push", "lock")
	}
	return strings.HasSuffix(letters, "id")
}

func endsInAny(s string, suffixes ...string) bool {
	return slices.ContainsFunc(suffixes, func(suffix string) bool { return strings.HasSuffix(s, suffix) })
}

// isIdempotencyHeader reports whether a header is the target's own idempotency key, which only looks like a credential.
func isIdempotencyHeader(name string) bool {
	return strings.Contains(strings.ToLower(name), "idempoten")
}

// withoutURLCredentials removes the parameters that are certainly credentials. RedactURL covers more, but key, code or
// page_token often say what a request is about, and two such requests must both run.
func withoutURLCredentials(raw string) string {
	path, query, _ := strings.Cut(raw, "?")
	kept := slices.DeleteFunc(strings.Split(query, "&"), func(parameter string) bool {
		name, _, _ := strings.Cut(parameter, "=")
		name, _ = url.QueryUnescape(name) // a malformed name stays
		letters := strings.Map(lowerLetter, name)
		switch letters {
		case "sig", "auth", "jwt", "xamzdate", "xgoogdate":
			return true
		}
		return endsInAny(letters, "apikey", "apitoken", "accesskey", "accesstoken", "authtoken", "securitytoken",
			"clientsecret", "credential", "credentials", "signature")
	})
	return path + "?" + strings.Join(kept, "&")
}

// lowerLetter is a mapping for strings.Map that keeps only ASCII letters, in lower case.
func lowerLetter(r rune) rune {
	if lower := r | 0x20; 'a' <= lower && lower <= 'z' {
		return lower
	}
	return -1
}
