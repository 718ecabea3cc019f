package job

import (
	"net/http"
	"net/url"
	"strconv"
	"strings"

	"golang.org/x/net/http/httpguts"

	"github.com/aquifer-fleet/aquifer/internal/display"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

// check validates the request's fields and applies the node's restrictions. Clients rely on the order of the checks.
func (rules Rules) check(r *Request) error {
	switch {
	case r.Scope == ScopeShared && !rules.SharedScope:
		return fault.New(fault.Invalid, `idempotency_scope "shared" is not enabled on this node`)
	case r.URL == "" && r.PoolID == "" && !rules.Pools:
		return fault.New(fault.Invalid, "url is required")
	case r.URL == "" && r.PoolID == "":
		return fault.New(fault.Invalid, "url or pool_id is required")
	case r.URL != "" && r.PoolID != "":
		return fault.New(fault.Invalid, "url and pool_id exclude each other: give one of them")
	case r.PoolID != "" && !rules.Pools:
		return fault.New(fault.Invalid, "pool_id is not available on this node, got %q", r.PoolID)
	case r.PoolID != "" && !ValidPoolID(r.PoolID):
		return CheckPoolID("pool_id", r.PoolID)
	case r.Method == "":
		return fault.New(fault.Invalid, "method is required")
	case !httpguts.ValidHeaderFieldName(r.Method) || r.Method == http.MethodConnect:
		return fault.New(fault.Invalid, "method must be an HTTP method other than CONNECT, got %q", r.Method)
	}
	if err := r.checkLengths(); err != nil {
		return err
	}
	if r.URL != "" {
		if err := checkURL("url", r.URL, rules.URLDomains); err != nil {
			return err
		}
	}
	if r.WebhookURL != "" {
		if err := rules.checkWebhook(r); err != nil {
			return err
		}
	}
	if r.WebhookURL == "" && len(r.WebhookHeaders) > 0 {
		return fault.New(fault.Invalid, "webhook_headers requires webhook_url")
	}
	if err := checkHeaders("headers", r.Headers); err != nil {
		return err
	}
	return checkWebhookHeaders(r.WebhookHeaders)
}

// maxHost is the maximum length of a URL's host: a DNS name (RFC 1035, 2.3.4) plus brackets and a port.
const maxHost = 253 + len("[]:65535")

// isSpaceOrControl reports whether r is a space or a control character, which would end the URL in a request line.
func isSpaceOrControl(r rune) bool { return r <= ' ' || r == 0x7f }

func checkURL(field, raw string, domains []string) error {
	u, err := url.Parse(raw)
	switch {
	case err != nil:
		return fault.New(fault.Invalid, "%s must be a URL, got %q", field, shownPart(raw, raw))
	case u.Scheme != "http" && u.Scheme != "https", u.Hostname() == "":
		return fault.New(fault.Invalid, "%s must be an absolute http or https URL, got %q", field, shownPart(raw, raw))
	case u.User != nil:
		return fault.New(fault.Invalid, "%s must not carry credentials, got %q", field, shownPart(raw, raw))
	case strings.ContainsFunc(u.RawQuery, isSpaceOrControl):
		return fault.New(fault.Invalid, "%s must not have blanks in its query, got %q", field, strings.TrimPrefix(shownPart(raw, "?"+u.RawQuery), "?"))
	case len(u.Host) > maxHost:
		return fault.New(fault.Invalid, "%s must have a host of at most %d characters, got %d", field, maxHost, len(u.Host))
	case !validHost(u):
		return fault.New(fault.Invalid, "%s must have a valid host and port in ASCII, got %q", field, shownPart(raw, u.Host))
	case !hostAllowed(u.Hostname(), domains):
		return fault.New(fault.Invalid, "%s must have a host that this node allows, got %q", field, shownPart(raw, u.Hostname()))
	}
	return nil
}

// shownPart returns a part of a rejected URL for its error. If the URL has an @, the part may belong to a password that
// ended the host early, so shownPart returns the redacted URL instead.
func shownPart(raw, part string) string {
	if strings.Contains(raw, "@") {
		return display.URL(raw)
	}
	return RedactURL(part)
}

// validPort reports whether port is a valid port number or empty, which means the scheme's default.
func validPort(port string) bool {
	n, err := strconv.ParseUint(port, 10, 16)
	return port == "" || err == nil && n > 0
}

// hostAllowed reports whether host is one of the domains or a subdomain of one. An empty list allows every host.
func hostAllowed(host string, domains []string) bool {
	host = strings.ToLower(strings.TrimSuffix(host, "."))
	for _, d := range domains {
		if d = strings.ToLower(d); host == d || strings.HasSuffix(host, "."+d) {
			return true
		}
	}
	return len(domains) == 0
}

// maxHeaders limits the number of headers in a request. Most targets accept far fewer.
const maxHeaders = 200

func checkHeaders(field string, list []Header) error {
	if len(list) > maxHeaders {
		return fault.New(fault.Invalid, "%s must be at most %d, got %d", field, maxHeaders, len(list))
	}
	for i, h := range list {
		switch {
		case !httpguts.ValidHeaderFieldName(h.Name):
			return fault.New(fault.Invalid, "%s must have valid names, got %q", field, h.Name)
		case !httpguts.ValidHeaderFieldValue(h.Value):
			return fault.New(fault.Invalid, "%s[%q] must be a valid header value without control characters", field, h.Name)
		case i > 0 && canonical(list[i-1].Name) == canonical(h.Name):
			return fault.New(fault.Invalid, "%s must name %q once, got %q and %q", field, canonical(h.Name), list[i-1].Name, h.Name)
		}
	}
	return nil
}

// AllowsHost reports whether URLDomains allows a job to be sent to host.
func (rules Rules) AllowsHost(host string) bool { return hostAllowed(host, rules.URLDomains) }
