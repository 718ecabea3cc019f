package job

import (
	"fmt"
	"slices"
	"strings"
)

// removedHeader is the first of Request.Headers once RemoveCredentials has changed a request. Its value is a Removed.
// It is not a field of its own, because v0.13.0 rejects a handoff with an unknown field. The space makes the name
// invalid, so no client can set it, and sorts it first.
const removedHeader = " removed-credentials"

// Removed holds the hashes that a request had before RemoveCredentials.
type Removed struct {
	Hashes
	Tenant Tenant
	// Caller is the argument of RemoveCredentials.
	Caller string
}

// CredentialsExpired reports whether the job must lose its credentials at the given time, in Unix ms. A job that has
// failed keeps them for its redrive, and so does one whose webhook may need another delivery.
func (s Snapshot) CredentialsExpired(now int64) bool {
	undelivered := s.Webhook.State == WebhookPending || s.Webhook.State.Owable()
	return s.State.Status == Completed && !undelivered && s.State.MinExpiry() <= now
}

// RemoveCredentials redacts the credentials in the URLs and headers of a request and its webhook, and reports whether
// it had any. Its Hashes and its tenant stay the same. caller returns further hashes to keep, without white space.
// RemoveCredentials does not write to the slices that r may share.
func (r *Request) RemoveCredentials(caller func(*Request) string) bool {
	kept := *r
	kept.URL, kept.Headers = RedactURL(r.URL), withoutCredentials(r.Headers)
	kept.WebhookHeaders = withoutCredentials(r.WebhookHeaders)
	if !r.ToSession() {
		kept.WebhookURL = RedactURL(r.WebhookURL)
	}
	sameURLs := kept.URL == r.URL && kept.WebhookURL == r.WebhookURL
	if sameURLs && slices.Equal(kept.Headers, r.Headers) && slices.Equal(kept.WebhookHeaders, r.WebhookHeaders) {
		return false
	}
	if !r.LostCredentials() { // otherwise a redelivery has set new headers
		value := fmt.Sprintf("%x %x %x %s", r.Payload(), r.Fingerprint(), TenantOf(r), caller(r))
		kept.Headers = slices.Insert(kept.Headers, 0, Header{Name: removedHeader, Value: value})
	}
	*r = kept
	return true
}

func withoutCredentials(headers []Header) []Header {
	kept := slices.Clone(headers)
	for i, h := range kept {
		if h.Value != "" && h.Name != removedHeader && !isIdempotencyHeader(h.Name) && !isBodySignature(h.Name) {
			kept[i].Value = h.shown()
		}
	}
	return kept
}

// isBodySignature reports whether a header is secret only as a signature, such as X-Hub-Signature but not X-Hmac-Key.
// A signature authorizes no other request, and an operator could not supply it again.
func isBodySignature(name string) bool {
	rest := strings.ToLower(name)
	for _, word := range [...]string{"signature", "hmac", "sig"} {
		rest = strings.ReplaceAll(rest, word, "")
	}
	return Secret(name) && !Secret(rest)
}

// LostCredentials reports whether RemoveCredentials has changed the request.
func (r *Request) LostCredentials() bool {
	return len(r.Headers) > 0 && r.Headers[0].Name == removedHeader
}

// Removed returns the earlier hashes of a request that has LostCredentials.
func (r *Request) Removed() (got Removed) {
	var payload, fingerprint, tenant []byte
	// A hash that cannot be read stays zero, and so matches no request.
	_, _ = fmt.Sscanf(r.Headers[0].Value, "%x %x %x %s", &payload, &fingerprint, &tenant, &got.Caller)
	copy(got.Payload[:], payload)
	copy(got.Fingerprint[:], fingerprint)
	copy(got.Tenant[:], tenant)
	return got
}

// OwnHeaders returns Headers without the node's record of removed credentials.
func (r *Request) OwnHeaders() []Header {
	if r.LostCredentials() {
		return r.Headers[1:]
	}
	return r.Headers
}
