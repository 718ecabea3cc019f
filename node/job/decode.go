package job

import (
	"cmp"
	"encoding/base64"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// Rules are the restrictions that a node's configuration places on requests.
type Rules struct {
	// URLDomains and WebhookDomains list the domains allowed in url and webhook_url, subdomains included. An empty list allows
	// every host.
	URLDomains, WebhookDomains []string
	SharedScope                bool // idempotency_scope "shared" is allowed
	// Pools allows pool_id.
	Pools bool
	// BriefRetries keeps DefaultMaxRetries for jobs from POST /jobs too.
	BriefRetries bool
}

// Decode parses and validates a request. It is Parse followed by Draft.Request.
func Decode(body []byte, h Hints, rules Rules) (*Request, error) {
	d, err := Parse(body, h)
	if err != nil {
		return nil, err
	}
	return d.Request(rules)
}

// Request validates the draft and returns it in canonical form. Every error is a fault of kind Invalid.
func (d *Draft) Request(rules Rules) (*Request, error) {
	f := &d.fields
	if err := f.checkRanges(); err != nil {
		return nil, err
	}
	body, err := f.bodyBytes()
	if err != nil {
		return nil, err
	}
	r := &Request{
		UserID: f.userID, KeyName: f.key, URL: f.url, PoolID: f.poolID, Method: upper(f.method), Headers: slices.Clone(f.headers),
		Body: body, WebhookURL: f.webhookURL, ExecuteBefore: f.executeBefore, MaxRetries: int(f.retries.n), TimeoutMS: UnsetTimeout,
		Cost: f.cost, StreamResponse: f.streamResponse, Priority: f.priority, OrderKey: f.orderKey,
		Group: f.group, After: f.after,
	}
	r.ExecuteAfter, r.DelayMS = f.executeAfter, f.delayMS
	if f.scope == "shared" {
		r.Scope = ScopeShared
	}
	if f.retries.source == "" {
		r.MaxRetries, r.DefaultRetries = DefaultMaxRetries, true
	}
	if f.webhookRetries.source != "" {
		r.WebhookMaxRetries = new(int(f.webhookRetries.n))
	}
	if f.timeoutMS != nil {
		r.TimeoutMS = *f.timeoutMS
	}
	if _, set := r.Header("Content-Type"); f.jsonBody && !set {
		r.Headers = append(r.Headers, Header{Name: "Content-Type", Value: "application/json"})
	}
	r.WebhookHeaders = slices.Clone(f.webhookHeaders)
	sortHeaders(r.Headers)
	sortHeaders(r.WebhookHeaders)
	if err := rules.check(r); err != nil {
		return nil, err
	}
	return r, nil
}

// checkRanges checks the fields in the order that the API documents.
func (f *fields) checkRanges() error {
	switch {
	case f.executeBefore < 0:
		return fault.New(fault.Invalid, "execute_before must not be negative, got %d", f.executeBefore)
	case f.userID == "":
		return fault.New(fault.Invalid, "user_id is required")
	case strings.ContainsRune(f.userID, 0):
		return fault.New(fault.Invalid, "user_id must not contain a NUL character, got %q", f.userID)
	case f.key == "":
		return fault.New(fault.Invalid, "idempotent_key is required")
	}
	for _, l := range [...]retryLimit{f.retries, f.webhookRetries} {
		if l.n < MinMaxRetries || l.n > MaxMaxRetries {
			return fault.New(fault.Invalid, "%s must be between %d and %d, got %d", l.source, MinMaxRetries, MaxMaxRetries, l.n)
		}
	}
	switch {
	case f.timeoutMS != nil && (*f.timeoutMS < 0 || *f.timeoutMS > MaxTimeoutMS):
		return fault.New(fault.Invalid, "timeout_ms must be between 0 and %d, got %d", MaxTimeoutMS, *f.timeoutMS)
	case f.scope != "" && f.scope != "user" && f.scope != "shared":
		return fault.New(fault.Invalid, `idempotency_scope must be "user" or "shared", got %q`, f.scope)
	case f.scope == "shared" && f.orderKey != "":
		return fault.New(fault.Invalid, `order_key and idempotency_scope "shared" exclude each other, because a shared job may be another user's`)
	}
	if err := CheckOrderKey("order_key", f.orderKey); err != nil {
		return err
	}
	return cmp.Or(f.checkGroups(), f.checkDelay(), f.checkForeign())
}

func (f *fields) bodyBytes() ([]byte, error) {
	switch {
	case f.body != nil && f.bodyBase64 != nil:
		return nil, fault.New(fault.Invalid, "body and body_base64 exclude each other: give one of them")
	case f.body != nil:
		return f.body, nil
	case f.bodyBase64 == nil:
		return []byte{}, nil
	}
	raw, err := base64.StdEncoding.Strict().DecodeString(*f.bodyBase64)
	if at := strings.IndexAny(*f.bodyBase64, "\r\n"); at >= 0 { // even the strict decoder skips line breaks
		err = base64.CorruptInputError(at)
	}
	if err != nil {
		return nil, fault.New(fault.Invalid, "body_base64 must be standard base64 with padding and without line breaks: %v", err)
	}
	return raw, nil
}

// upper converts ASCII letters to upper case. Unlike strings.ToUpper, it cannot turn a non-ASCII letter into a valid method.
func upper(s string) string {
	return strings.Map(func(r rune) rune {
		if 'a' <= r && r <= 'z' {
			return r - 'a' + 'A'
		}
		return r
	}, s)
}
