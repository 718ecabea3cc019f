package cluster

import "net/http"

// passThroughHeaders lists the client headers that affect how a node handles a request. They are forwarded with the request.
func passThroughHeaders() []string {
	return []string{
		"Content-Type", "Accept", "Last-Event-Id", "Idempotency-Key", "Traceparent", "Tracestate",
		"X-Aqueduct-Account-Queue", "X-Aquifer-Account-Queue", "X-Aqueduct-Max-Retries", "X-Aquifer-Max-Retries",
		"X-Aqueduct-Durability", "X-Aquifer-Durability", "X-Aqueduct-Webhook-Max-Retries", "X-Aquifer-Webhook-Max-Retries",
		"X-Aqueduct-Priority", "X-Aquifer-Priority",
		"X-Aqueduct-Api-Key", "X-Aqueduct-Credentials", "X-Aqueduct-Admin",
	}
}

// Carried returns the client headers that must be forwarded with a request, for use as Call.Header. Given these headers and the
// original body, the receiving node handles the request as this node would.
func Carried(h http.Header) http.Header {
	kept := make(http.Header)
	for _, name := range passThroughHeaders() {
		if values, there := h[name]; there {
			kept[name] = values
		}
	}
	return kept
}
