package job

import (
	"cmp"
	"maps"
	"net/url"
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/internal/sitesession"
	"github.com/aquifer-fleet/aquifer/node/fault"
)

const (
	sessionScheme = "session:"

	// SessionReceiver is the Lane.Host of the deliveries to WebSocket sessions.
	SessionReceiver = "session:append"
	// storedSession replaces sessionScheme in Request.WebhookURL. Stored jobs have this form. Its port is no number, so
	// no client can submit it, and no request can go there.
	storedSession = "http://" + SessionReceiver + "/"
)

// ToSession reports whether the job's outcome goes to a WebSocket session.
func (r *Request) ToSession() bool { return strings.HasPrefix(r.WebhookURL, storedSession) }

// ShownWebhookURL returns the webhook_url as a client writes it, without secrets.
func (r *Request) ShownWebhookURL() string {
	if rest, ok := strings.CutPrefix(r.WebhookURL, storedSession); ok {
		return sessionScheme + rest
	}
	return RedactURL(r.WebhookURL)
}

// Session returns the session that gets the outcome, if ToSession. A site's session is that of the job's user.
func (r *Request) Session() sitesession.Address {
	a, _ := parseSession(strings.TrimPrefix(r.WebhookURL, storedSession)) // checkWebhook has accepted it
	if a.Route != "" {
		a.User = cmp.Or(a.User, r.UserID)
	}
	return a
}

// ConfineSession makes a Session that names no user one of the job's user.
func (r *Request) ConfineSession() {
	if r.Session().User != "" {
		return
	}
	separator := "?"
	if strings.Contains(r.WebhookURL, "?") {
		separator = "&"
	}
	r.WebhookURL += separator + "user_id=" + url.QueryEscape(r.UserID)
}

// checkWebhook validates a webhook_url, and gives that of a session its stored form.
func (rules Rules) checkWebhook(r *Request) error {
	rest, toSession := strings.CutPrefix(r.WebhookURL, sessionScheme)
	if !toSession {
		return checkURL("webhook_url", r.WebhookURL, rules.WebhookDomains)
	}
	_, err := parseSession(rest)
	if err != nil {
		return fault.New(fault.Invalid, "webhook_url must be session:NAME with the parameters route, host and user_id, "+
			"got %.200q: %v", r.WebhookURL, err)
	}
	if len(r.WebhookHeaders) > 0 {
		return fault.New(fault.Invalid, "webhook_headers must be absent for a session, got %d", len(r.WebhookHeaders))
	}
	r.WebhookURL = storedSession + rest
	r.WebhookMaxRetries = new(-1) // at v0.12.0, each attempt fails
	return nil
}

// parseSession parses what follows sessionScheme.
func parseSession(text string) (a sitesession.Address, _ error) {
	escaped, query, _ := strings.Cut(text, "?")
	name, err := url.PathUnescape(escaped)
	if err != nil {
		return a, err
	}
	if strings.HasPrefix(escaped, "//") {
		return a, fault.New(fault.Invalid, "no slashes follow the colon")
	}
	params, err := url.ParseQuery(query)
	for _, param := range slices.Sorted(maps.Keys(params)) {
		switch values := params[param]; {
		case !slices.Contains([]string{"route", "host", "user_id"}, param):
			return a, fault.New(fault.Invalid, "%.64q is no such parameter", param)
		case len(values) > 1 || values[0] == "":
			return a, fault.New(fault.Invalid, "%s must have one value", param)
		}
	}
	return sitesession.AddressIn(name, params), err
}
