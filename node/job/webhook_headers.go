package job

import (
	"slices"
	"strings"

	"github.com/aquifer-fleet/aquifer/node/fault"
)

// ShownWebhookHeaders is Shown for the headers of the request's webhook.
func (r *Request) ShownWebhookHeaders() map[string]string { return shownHeaders(r.WebhookHeaders) }

func checkWebhookHeaders(list []Header) error {
	for _, h := range list {
		if reservedInWebhook(h.Name) {
			return fault.New(fault.Invalid, "webhook_headers must not have a header that the node sets or signs, got %q", h.Name)
		}
	}
	return checkHeaders("webhook_headers", list)
}

// reservedInWebhook reports whether a header frames, identifies or signs a delivery. Those of a signature are reserved even while
// the node does not sign, because a receiver must be able to trust them.
func reservedInWebhook(name string) bool {
	name = strings.ToLower(name)
	names := []string{
		"connection", "content-encoding", "content-length", "content-type", "host", "transfer-encoding",
		"webhook-id", "webhook-signature", "webhook-timestamp",
	}
	prefixes := []string{"x-l8-", "x-aqueduct-delivery-", "x-aquifer-delivery-"}
	return slices.Contains(names, name) || slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(name, p) })
}
