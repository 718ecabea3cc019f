package cluster

import (
	"io"
	"net/http"
)

// passThroughHeaders lists the client headers that affect how a node handles a request. They are forwarded with the request.
func passThroughHeaders() []string {
	return []string{
		"Content-Type", "Accept", "Last-Event-Id", "Idempotency-Key", "Traceparent", "Tracestate",
		"X-Aqueduct-Account-Queue", "X-Aquifer-Account-Queue", "X-Aqueduct-Max-Retries", "X-Aquifer-Max-Retries",
		"X-Aqueduct-Durability", "X-Aquifer-Durability", "X-Aqueduct-Webhook-Max-Retries", "X-Aquifer-Webhook-Max-Retries",
		"X-Aqueduct-Priority", "X-Aquifer-Priority", "X-Aqueduct-Order-Key", "X-Aquifer-Order-Key", "X-Aqueduct-Awaited",
		"X-Aqueduct-Api-Key", "X-Aqueduct-Credentials", "X-Aqueduct-Admin", "X-Aqueduct-Confined", "X-Aqueduct-Stream-Secret",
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

// ReplayableBody returns the body that r.GetBody provides, for use as Call.Body. It returns nil without GetBody, as in the request
// of a server. A handler that has read the body sets GetBody to have it sent to each node that is asked.
func ReplayableBody(r *http.Request) []byte {
	if r.GetBody == nil {
		return nil
	}
	reader, err := r.GetBody()
	if err != nil {
		return nil
	}
	defer reader.Close()
	body, _ := io.ReadAll(reader) // it is in memory
	return body
}
